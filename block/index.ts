/** Block lists: source addresses whose packets the host drops, for itself and all containers. */
export {};
