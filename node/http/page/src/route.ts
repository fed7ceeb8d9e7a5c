/** Each view has an address: #/events?type=OrderPlaced. It can be sent to a colleague. */

export interface Route {
  view: string;
  search: URLSearchParams;
}

export function currentRoute(): Route {
  const [view = "", search = ""] = location.hash.replace(/^#\/?/, "").split("?");
  return { view: view || "events", search: new URLSearchParams(search) };
}

export function address(view: string, search: Record<string, string | number> | URLSearchParams = {}): string {
  const text = new URLSearchParams(search as Record<string, string>).toString();
  return text ? `#/${view}?${text}` : `#/${view}`;
}

/** Returns a key for a view's data. Opening an event changes the address, but not the data. */
export function keyOf(search: URLSearchParams): string {
  return `?${changed(search, { open: null })}`;
}

/** Returns a copy with some parameters set, or removed by null. */
export function changed(search: URLSearchParams, changes: Record<string, string | null>): URLSearchParams {
  const copy = new URLSearchParams(search);
  for (const [name, value] of Object.entries(changes)) value === null ? copy.delete(name) : copy.set(name, value);
  return copy;
}

/** Returns the positions of the opened events. The address holds them, so that a link shows the same. */
export function openedEvents(): number[] {
  return currentRoute().search.getAll("open").map(Number);
}

export function toggleEvent(position: number): void {
  const { view, search } = currentRoute();
  if (openedEvents().includes(position)) search.delete("open", String(position));
  else search.append("open", String(position));
  history.replaceState(null, "", address(view, search));
}

/** Returns the filter value for exactly this stream. A final * would select a prefix, unless it is escaped. */
export function exactStream(name: string): string {
  return name.replace(/\*$/, "\\*");
}

export function streamAddress(name: string): string {
  return address("events", { stream: exactStream(name) });
}

export function go(view: string, search: URLSearchParams): void {
  location.hash = address(view, search);
}
