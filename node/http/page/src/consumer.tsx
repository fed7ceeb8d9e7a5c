/** One single consumer: its progress, and the actions that move or delete its checkpoint. */
import { h } from "preact";
import { call } from "./api";
import { diagnoseConsumer, Lag, Status } from "./diagnosis";
import { ItemView } from "./item";
import { type Consumer, getCheckpoint, getConsumer, importOf, TO_LEADER } from "./progress";
import { address } from "./route";
import { count, Plain, Time } from "./text";

const REWIND_EFFECT =
  "A running process continues from the new position within seconds. A read model keeps its position in its " +
  "own database and ignores changes made here, including a skip: rebuild it instead.";

export function Instance({ consumer: { claim } }: { consumer: Consumer }): JSX.Element {
  if (typeof claim === "string") return <span class="dim">unknown</span>;
  return claim.holder === undefined ? <span class="dim">none</span> : <Plain text={claim.holder} />;
}

export function NextEvents({ position }: { position: number }): JSX.Element {
  return (
    <a href={address("events", { from: position + 1, order: "oldest" })} title="Show the next events">
      {count(position)}
    </a>
  );
}

export class ConsumerView extends ItemView<Consumer> {
  protected override readonly kind = "Consumer";
  private written = 0; // the log position of this view's last change

  protected override load(): Promise<Consumer> {
    return getConsumer(this.name, this.written);
  }

  /** The epoch is read after the confirmation, because another instance may have claimed the consumer meanwhile. */
  private async move(position: number, { onlyFrom }: { onlyFrom?: number } = {}): Promise<string> {
    const { epoch } = await getCheckpoint(this.name, { consistency: "linearizable", ...TO_LEADER });
    const params = { consumer: this.name, position, epoch, if_position: onlyFrom ?? null };
    this.written = (await call<{ log_position: number }>("checkpoint_put", params)).log_position;
    return `The checkpoint was moved to position ${count(position)}.`;
  }

  private rewind(from: number, choose: () => Promise<number>): void {
    this.act(async () => {
      const to = await choose();
      const effect = to > from ? "The events in between are skipped." : "Later events are handled again.";
      const question = `Move the checkpoint of ${this.quoted} from position ${from} to ${to}? ${effect}`;
      return window.confirm(question) ? this.move(to) : "";
    });
  }

  private skip(from: number, position: number): void {
    const question = `Skip event ${position}? ${this.quoted} continues after it, and never handles it.`;
    if (window.confirm(question)) this.act(() => this.move(position, { onlyFrom: from }));
  }

  protected override details(consumer: Consumer): JSX.Element {
    const { position, claim } = consumer;
    const { isBusy } = this.state;
    const deletionEffect =
      importOf(consumer) === "timers"
        ? "The category's timers then fire, including those that the rest of the import would cancel."
        : "If the consumer runs again, it starts at the first event.";
    const failed = typeof claim === "string" ? undefined : claim.failure?.position;
    return (
      <div>
        <Status findings={[diagnoseConsumer(consumer)]} />
        {failed !== undefined && failed > position && (
          <button type="button" disabled={isBusy} onClick={() => this.skip(position, failed)}>
            Skip event {failed}…
          </button>
        )}
        <dl class="summary">
          <dt>lag</dt>
          <dd>
            <Lag seconds={consumer.lagSeconds} />
          </dd>
          <dt>behind</dt>
          <dd>{count(consumer.behind)}</dd>
          <dt>position</dt>
          <dd>
            <NextEvents position={position} />
          </dd>
          <dt>stored</dt>
          <dd>
            <Time created={consumer.updated} />
          </dd>
          <dt>active instance</dt>
          <dd>
            <Instance consumer={consumer} />
          </dd>
        </dl>
        {!importOf(consumer) && this.rewindSection(REWIND_EFFECT, (choose) => this.rewind(position, choose))}
        {this.deleteSection(
          "Delete the checkpoint…",
          `Delete the checkpoint of ${this.quoted}? ${deletionEffect}`,
          "checkpoint_delete",
          { consumer: this.name },
        )}
      </div>
    );
  }
}
