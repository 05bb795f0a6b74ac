import { ActionButton } from "../actions/ActionButton";
import type { Api } from "../api/types";
import { useQuery } from "../api/useQuery";
import { Badge } from "../components/Badge";
import { Card } from "../components/Card";
import { Loaded } from "../components/Loaded";
import { Page } from "../components/Page";
import { formatOsds } from "../format";
import { statusColumn, type Column } from "../table/columns";
import { Table } from "../table/Table";
import { SEVERITY_TONES } from "../tone";

/** Shows how many placement groups are in each state, and lists those that are not active and clean. */
export function PgsPage() {
  const query = useQuery("/api/pgs");
  return (
    <Page title="Placement groups" actions={<ActionButton id="scrub" />}>
      <Loaded query={query}>
        {(report) => (
          <>
            <StatesCard {...report} />
            <TroubledPgsCard {...report} />
          </>
        )}
      </Loaded>
    </Page>
  );
}

function StatesCard({ states, state_severities }: Api["TroubledPgs"]) {
  const groups = Object.entries(states).map(([state, pgCount]) => ({
    state,
    pgCount,
    tone: SEVERITY_TONES[state_severities[state]],
  }));
  return (
    <Card title="States">
      <div class="shares">
        {groups.map(({ pgCount, tone }) => (
          <span class={tone} style={{ flexGrow: pgCount }} />
        ))}
      </div>
      <p class="buttons">
        {groups.map(({ state, pgCount, tone }) => (
          <Badge tone={tone} text={`${pgCount} ${state}`} />
        ))}
      </p>
    </Card>
  );
}

function TroubledPgsCard({ pgs }: Api["TroubledPgs"]) {
  const columns: Column<Api["TroubledPg"]>[] = [
    { title: "PG", value: (pg) => pg.id },
    { title: "Pool", value: (pg) => pg.pool },
    statusColumn("State", (pg) => ({ text: pg.state, tone: SEVERITY_TONES[pg.severity] })),
    { title: "Reason", value: (pg) => pg.reason },
    { title: "OSDs", value: (pg) => formatOsds(pg.acting) },
    { title: "Objects", value: (pg) => pg.objects },
  ];

  function renderActions(selected: Api["TroubledPg"][]) {
    const pgIds = selected.map((pg) => pg.id).join(" ");
    return <ActionButton id="scrub" label="Repair" values={{ targets: pgIds, repair: "true" }} />;
  }

  return (
    <Card title="Troubled PGs">
      <Table
        name="PGs"
        rows={pgs}
        columns={columns}
        actions={renderActions}
        emptyText="Every PG is active and clean."
      />
    </Card>
  );
}
