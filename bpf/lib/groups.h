/* SPDX-License-Identifier: BSD-2-Clause OR GPL-2.0 */
/* Apart from endpoint.h, because each object that includes that header gets its maps. */
#pragma once

#define GROUPS_MAX 8 /* most network groups of one container */
