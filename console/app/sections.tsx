import type { VNode } from "preact";
import { linkTo } from "./links.ts";

/** Most users never need the minor sections, so they must not compete with the others for attention. */
const SECTIONS = [
  { name: "queues", title: "Queues", icon: "M3 7l9-4 9 4-9 4zM3 12l9 4 9-4M3 17l9 4 9-4" },
  { name: "failures", title: "Failures", icon: "M12 3l10 17H2zM12 10v4M12 17v.1" },
  { name: "runs", title: "Runs", icon: "M2 12h4l3-8 6 16 3-8h4" },
  { name: "timers", title: "Timers", icon: "M12 3a9 9 0 100 18 9 9 0 000-18M12 7v5l3 3" },
  { name: "transactions", title: "Transactions", icon: "M4 8h16l-4-4M20 16H4l4 4" },
  { name: "sessions", title: "Sessions", icon: "M3 5h18v11H3zM8 20h8M12 16v4", isMinor: true },
  {
    name: "store",
    title: "Store",
    icon: "M4 6c0-4 16-4 16 0S4 10 4 6v12c0 4 16 4 16 0V6M4 12c0 4 16 4 16 0",
    isMinor: true,
  },
];

export const Sections = ({ current }: { readonly current: string }): VNode => (
  <nav class="sections">
    {SECTIONS.map(({ name, title, icon, isMinor }) => (
      <a
        key={name}
        href={linkTo([name])}
        class={isMinor ? "minor" : undefined}
        aria-current={name === current && "page"}
      >
        <svg viewBox="0 0 24 24" aria-hidden="true">
          <path d={icon} />
        </svg>
        {title}
      </a>
    ))}
  </nav>
);
