import { rates, type ClusterNode, type Sample } from "../../api/cluster";
import { useLoad } from "../../app/hooks";
import { together } from "../../model/rates";
import { microseconds, rough } from "../../model/words";
import { Chart } from "../../parts/Chart";
import { Choice } from "../../parts/fields";
import { Empty, ErrorNotice } from "../../parts/notices";

interface ActivityProps {
  nodes: ClusterNode[];
  /** Null = all nodes together. */
  chosen: number | null;
  onChoose: (id: number | null) => void;
}

const REFRESH_MS = 15_000;

export function Activity({ nodes, chosen, onChoose }: ActivityProps) {
  const alive = nodes.filter(({ status }) => status !== null).map(({ id }) => id);
  const asked = chosen === null ? alive : [chosen];
  const { value: samples, error } = useLoad(
    async (connection, signal) =>
      together(await Promise.all(asked.map((id) => rates(connection, id, signal)))),
    [asked.join()],
    REFRESH_MS,
  );
  const options = [
    ["all", "All nodes"] as const,
    ...nodes.map(({ id, name }) => [String(id), name] as const),
  ];
  return (
    <section>
      <div class="section-head">
        <h2>Last hour</h2>
        <Choice
          label="Node"
          isLabelHidden
          value={chosen === null ? "all" : String(chosen)}
          options={options}
          onChange={(id) => onChoose(id === "all" ? null : Number(id))}
        />
      </div>
      <ErrorNotice error={error} />
      {samples?.length === 0 && (
        <Empty title="No samples yet">
          <p>A node takes its first sample 30 seconds after it starts.</p>
        </Empty>
      )}
      {samples !== null && samples.length > 0 && <Charts samples={samples} />}
    </section>
  );
}

function Charts({ samples }: { samples: Sample[] }) {
  const times = samples.map(({ at }) => at);
  const perSecond = (value: number) => `${rough(value)}/s`;
  return (
    <div class="charts">
      <Chart
        title="Requests"
        times={times}
        inWords={perSecond}
        lines={[
          { name: "reads", tone: "first", values: samples.map(({ reads }) => reads) },
          { name: "writes", tone: "second", values: samples.map(({ writes }) => writes) },
          { name: "failed", tone: "third", values: samples.map(({ failures }) => failures) },
        ]}
      />
      <Chart
        title="Write latency"
        times={times}
        inWords={microseconds}
        lines={[
          { name: "p50", tone: "first", values: samples.map((sample) => sample.write_p50_us) },
          { name: "p99", tone: "second", values: samples.map((sample) => sample.write_p99_us) },
        ]}
      />
      <Chart
        title="Read latency"
        times={times}
        inWords={microseconds}
        lines={[
          { name: "p50", tone: "first", values: samples.map((sample) => sample.read_p50_us) },
          { name: "p99", tone: "second", values: samples.map((sample) => sample.read_p99_us) },
        ]}
      />
    </div>
  );
}
