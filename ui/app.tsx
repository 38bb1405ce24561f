/**
 * The frame of the web page of `weir ui`: the navigation between its five views, notices about the connection to the
 * agent, and the current view. All views draw from one `Live` object (live.ts), and keep their filters in the URL.
 */
import type { JSX } from 'preact';
import { useLayoutEffect, useState } from 'preact/hooks';
import { linkTo, useAddress } from './address.ts';
import type { Live } from './live.ts';
import { clockText, counted } from './model/flow-text.ts';
import { ContainersView } from './views/containers.tsx';
import { FlowsView } from './views/flows.tsx';
import { HostsView } from './views/hosts.tsx';
import { MapView } from './views/map.tsx';
import { Badge } from './parts.tsx';
import { PolicyView } from './views/policy.tsx';

const VIEWS = [
  { name: '', title: 'Map', View: MapView },
  { name: 'flows', title: 'Flows', View: FlowsView },
  { name: 'containers', title: 'Containers', View: ContainersView },
  { name: 'hosts', title: 'Hosts', View: HostsView },
  { name: 'policy', title: 'Policy', View: PolicyView },
] as const;

/** Returns the notices above the view. `connection` is the stream of flows; `lost` counts flows that the page has missed. */
function listProblems({ connection, problem, inventoryProblem, silentHosts, lost }: Live): string[] {
  if (connection === 'lost') return [`${problem}. The page shows what it had, and keeps trying.`];
  return [
    ...(inventoryProblem === undefined
      ? []
      : [`Containers and hosts may be out of date: ${inventoryProblem}`]),
    ...[...silentHosts].map(
      ([name, reason]) => `Host ${name} does not answer, so its flows are missing. ${reason}`,
    ),
    ...(lost === 0 ? [] : [`${counted(lost, 'flow')} came too fast and did not reach this page.`]),
  ];
}

function Notices({ live }: { live: Live }): JSX.Element {
  const dismiss = (): void => {
    live.resumedAt = undefined;
    live.onChange();
  };
  return (
    <div role="status">
      {listProblems(live).map((text) => (
        <p class="notice">{text}</p>
      ))}
      {live.connection === 'live' && live.resumedAt !== undefined && (
        <p class="notice">
          The agent is back since {clockText(live.resumedAt)}. Flows of the time without it may be missing.{' '}
          <button onClick={dismiss}>Dismiss</button>
        </p>
      )}
    </div>
  );
}

/** Switches between the light and the dark theme. The page follows the system's theme until the user chooses one. */
function ThemeButton(): JSX.Element {
  const [theme, setTheme] = useState(() => localStorage.getItem('theme') ?? '');
  useLayoutEffect(() => {
    document.documentElement.dataset['theme'] = theme;
    localStorage.setItem('theme', theme);
  }, [theme]);
  const isDark = theme === '' ? matchMedia('(prefers-color-scheme: dark)').matches : theme === 'dark';
  return (
    <button onClick={() => setTheme(isDark ? 'light' : 'dark')}>{isDark ? 'Light' : 'Dark'} theme</button>
  );
}

export function App({ live }: { live: Live }): JSX.Element {
  const address = useAddress();
  // `live` is changed in place, so a counter makes the page draw again
  const [, setDraws] = useState(0);
  live.onChange = () => setDraws((count) => count + 1);
  const current = VIEWS.find(({ name }) => name === address.values['view']) ?? VIEWS[0];
  document.title = `${current.title} · weir`;
  return (
    <>
      <header>
        <h1>weir</h1>
        <nav aria-label="Views">
          {VIEWS.map(({ name, title }) => (
            <a href={linkTo({ view: name })} aria-current={name === current.name ? 'page' : undefined}>
              {title}
            </a>
          ))}
        </nav>
        {live.connection === 'live' ? (
          <Badge outcome="allowed" text="live" />
        ) : (
          <Badge outcome="audited" text="connecting" />
        )}
        <ThemeButton />
      </header>
      <main>
        <Notices live={live} />
        <current.View live={live} address={address} />
      </main>
    </>
  );
}
