import { useMemo } from "preact/hooks";
import type { Api } from "../../api/types";
import { useQuery } from "../../api/useQuery";
import { Card } from "../../components/Card";
import { Loaded } from "../../components/Loaded";
import { Page } from "../../components/Page";
import { SEVERITY_TONES } from "../../tone";
import { Cause } from "./Cause";
import { DisksCard } from "./DisksCard";
import { LoadCharts } from "./LoadCharts";
import { CapacityCard, DaemonsCard, DataCard } from "./summaryCards";

/** Shows the condition of the cluster and its causes, followed by the capacity, the load and the disks. */
export function OverviewPage() {
  const overview = useQuery("/api/overview");
  const history = useQuery("/api/history").data;
  const topology = useQuery("/api/topology").data;

  // Thousands of disks are not rendered again for each answer to the other queries.
  const disksCard = useMemo(() => topology && <DisksCard topology={topology} />, [topology]);

  return (
    <Page title="Overview">
      <Loaded query={overview}>
        {(data) => (
          <>
            <Verdict overview={data} isStale={overview.stale !== undefined} />
            {data.causes.length > 0 && (
              <Card>
                {data.causes.map((cause) => (
                  <Cause key={cause.check.code} {...cause} />
                ))}
              </Card>
            )}
            <div class="columns">
              <CapacityCard data={data.status.data} forecast={history?.forecast} />
              <DataCard {...data.status} />
              <DaemonsCard {...data.status} />
            </div>
          </>
        )}
      </Loaded>
      {history && <LoadCharts samples={history.samples} />}
      {disksCard}
    </Page>
  );
}

interface VerdictProps {
  overview: Api["Overview"];
  isStale: boolean;
}

/** States the condition of the cluster in one sentence. */
function Verdict({ overview, isStale }: VerdictProps) {
  const tone = isStale ? "off" : SEVERITY_TONES[overview.severity];
  return (
    <p class={`verdict ${tone}`} role="status">
      {isStale && "Last known state: "}
      {overview.sentence}
    </p>
  );
}
