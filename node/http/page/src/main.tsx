/** The page: its views, by address. */
import { Component, h, render } from "preact";
import { Accounts } from "./accounts";
import { call, type Hello, logIn, NO_LOGIN } from "./api";
import { Append } from "./append";
import { Cluster } from "./cluster";
import { ConsumerView } from "./consumer";
import { Consumers } from "./consumers";
import { Erasures } from "./erasures";
import { OneEvent } from "./event";
import { Events } from "./events";
import { GroupView } from "./group";
import { Freshness } from "./health";
import { Live } from "./live";
import { Login } from "./login";
import { address, currentRoute, keyOf, type Route } from "./route";
import { Streams } from "./streams";
import { Plain } from "./text";
import { Timers } from "./timers";

const VIEWS: Record<string, string> = {
  events: "Events",
  streams: "Streams",
  live: "Live",
  consumers: "Consumers",
  timers: "Timers",
  erasures: "Erasures",
  cluster: "Cluster",
  accounts: "Accounts",
  append: "Append",
};

/** The views of one item, which the navigation bar does not list. */
const ITEM_TITLES: Record<string, string> = { consumer: "Consumer", group: "Consumer group" };

/** The entry of the navigation bar under which such a view belongs. */
const PARENTS: Record<string, string> = { event: "events", consumer: "consumers", group: "consumers" };

function view({ view: name, search }: Route): JSX.Element {
  const key = name + keyOf(search);
  switch (name) {
    case "events":
      return <Events search={search} />;
    case "event":
      return (
        <div>
          <h1 class="hidden">One event</h1>
          <OneEvent
            key={key}
            params={search.has("id") ? { id: search.get("id") } : { position: Number(search.get("position")) }}
            opened
          />
        </div>
      );
    case "streams":
      return <Streams search={search} />;
    case "live":
      return <Live search={search} />;
    case "consumers":
      return <Consumers key={key} search={search} />;
    case "consumer":
      return <ConsumerView key={key} search={search} />;
    case "group":
      return <GroupView key={key} search={search} />;
    case "timers":
      return <Timers key={key} search={search} />;
    case "erasures":
      return <Erasures key={key} search={search} />;
    case "cluster":
      return <Cluster key={key} search={search} />;
    case "accounts":
      return <Accounts key={key} search={search} />;
    case "append":
      return <Append key={key} search={search} />;
    default:
      return (
        <p class="problem">
          There is no view '<Plain text={name} />
          '.
        </p>
      );
  }
}

class App extends Component<Record<string, never>, { route: Route; node: Hello | null; mayLook: boolean }> {
  override state = { route: currentRoute(), node: null as Hello | null, mayLook: true };

  override componentDidMount(): void {
    window.addEventListener("hashchange", () => this.setState({ route: currentRoute() }));
    window.addEventListener(NO_LOGIN, () => this.setState({ mayLook: false }));
    call<Hello>("hello", { client: "page" })
      .then((node) => this.setState({ node }))
      .catch(() => undefined); // the view says what is wrong
  }

  override render(): JSX.Element {
    const { route, node, mayLook } = this.state;
    document.title = `${VIEWS[route.view] ?? ITEM_TITLES[route.view] ?? "Event"} – annal`;
    return (
      <div>
        <header>
          <a class="brand" href={address("events")}>
            annal
          </a>
          <nav aria-label="Views">
            {Object.entries(VIEWS).map(([name, title]) => (
              <a href={address(name)} aria-current={name === (PARENTS[route.view] ?? route.view) ? "page" : undefined}>
                {title}
              </a>
            ))}
          </nav>
          {mayLook && location.protocol === "https:" && (
            <button
              type="button"
              class="quiet leave"
              onClick={() => logIn({ token: "" }).then(() => location.reload())}
            >
              Log out
            </button>
          )}
          {node && (
            <span class="dim node">
              <Plain text={node.cluster} /> · node {node.node_id}
            </span>
          )}
          {mayLook && <Freshness />}
        </header>
        <main>{mayLook ? view(route) : <Login />}</main>
      </div>
    );
  }
}

let wasOnButton = false;

/** Drops the second click of a double click on a button. It would repeat the action, or hit what has moved there. */
function dropRepeatedClick(event: MouseEvent): void {
  if (event.detail < 2) wasOnButton = (event.target as Element).closest("button") !== null;
  else if (wasOnButton) {
    event.preventDefault();
    event.stopPropagation();
  }
}

window.addEventListener("click", dropRepeatedClick, { capture: true });
render(<App />, document.body);
