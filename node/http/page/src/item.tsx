/** The frame that the views of a single consumer and of a consumer group share. */
import { h } from "preact";
import { call } from "./api";
import { Copy } from "./copy";
import { Polling } from "./polling";
import { Rewind } from "./rewind";
import { address } from "./route";
import { isolated, Outcome, Pending, Plain } from "./text";

export abstract class ItemView<Data> extends Polling<Data> {
  protected readonly name = this.props.search.get("name") ?? "";
  protected readonly quoted = isolated(this.name); // for dialogs
  protected abstract readonly kind: string;

  protected abstract details(data: Data): JSX.Element;

  protected rewindSection(explanation: string, rewind: (choose: () => Promise<number>) => void): JSX.Element {
    return (
      <section>
        <h2>Rewind</h2>
        <p class="dim">{explanation}</p>
        <Rewind isBusy={this.state.isBusy} rewind={rewind} />
      </section>
    );
  }

  /** The button asks the question, calls the method, and returns to the list of consumers. */
  protected deleteSection(label: string, question: string, method: string, params: object): JSX.Element {
    const remove = async (): Promise<string> => {
      await call(method, params);
      location.hash = address("consumers");
      return "";
    };
    return (
      <section>
        <h2>Delete</h2>
        <button type="button" disabled={this.state.isBusy} onClick={() => window.confirm(question) && this.act(remove)}>
          {label}
        </button>
      </section>
    );
  }

  override render(): JSX.Element {
    const { data, problem, failure, result } = this.state;
    return (
      <div class="consumers">
        <div class="title">
          <h1>
            <span class="dim">{this.kind}</span> <Plain text={this.name} />
          </h1>
          <Copy what="name" text={this.name} />
        </div>
        <Outcome failure={failure} result={result} />
        {!data && <Pending problem={problem} />}
        <div hidden={!data}>{this.last && this.details(this.last)}</div>
      </div>
    );
  }
}
