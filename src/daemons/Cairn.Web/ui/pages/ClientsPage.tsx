import { ActionButton } from "../actions/ActionButton";
import { session } from "../api/session";
import type { Api } from "../api/types";
import { useQuery } from "../api/useQuery";
import { Card } from "../components/Card";
import { Loaded } from "../components/Loaded";
import { Page } from "../components/Page";
import { useStore } from "../store";
import { codeColumn, loadColumns, type Column } from "../table/columns";
import { Table } from "../table/Table";

type Client = Api["ClientInfo"];
type ClientLoad = Api["ClientLoadRow"];

/** Lists the clients with their capabilities, and those that cause the most I/O. */
export function ClientsPage() {
  return (
    <Page title="Clients and roles" actions={<ActionButton id="auth-add" primary />}>
      <ManagementNote />
      <ClientsCard />
      <BusiestClientsCard />
    </Page>
  );
}

/** Says in advance that the dialogs will only show their commands. Users who cannot change anything have no dialogs. */
function ManagementNote() {
  const user = useStore(session)?.user;
  if (!user || user.is_read_only || user.can_manage_access) {
    return null;
  }
  return (
    <p class="muted">
      The console is not allowed to add clients or change roles for you. The dialogs show the commands to run on a host.
    </p>
  );
}

function ClientsCard() {
  const query = useQuery("/api/clients");
  const columns: Column<Client>[] = [
    { title: "Client", value: (client) => client.entity },
    { title: "Role", value: describeRole },
    codeColumn("Monitor capabilities", (client) => client.mon),
    codeColumn("OSD capabilities", (client) => client.osd),
    { title: "Certificates", value: countValidCertificates },
  ];
  return (
    <Card>
      <Loaded query={query}>
        {(entities) => (
          <Table
            name="clients"
            rows={entities.filter(isClient)}
            columns={columns}
            actions={renderActions}
            emptyText="There are no clients."
          />
        )}
      </Loaded>
    </Card>
  );
}

function isClient({ entity }: Client): boolean {
  return entity.startsWith("client.");
}

function countValidCertificates(client: Client): number {
  return client.certificates.filter((certificate) => !certificate.revoked).length;
}

/** Summarizes the monitor capabilities, as the administrator typed them, by the profiles that they name. */
function describeRole(client: Client): string {
  if (client.mon.includes("allow *")) {
    return "administrator";
  }
  const profiles = Array.from(client.mon.matchAll(/profile ([\w-]+)/g), (match) => match[1]);
  return profiles.length > 0 ? [...new Set(profiles)].join(", ") : "custom";
}

function renderActions(selected: Client[]) {
  const eachClient = selected.map((client) => ({ client: client.entity }));
  const withCapabilities = selected.map((client) => ({ client: client.entity, mon: client.mon, osd: client.osd }));

  // For a single client, the form starts with its present capabilities.
  return (
    <>
      <ActionButton id="auth-caps" values={selected.length === 1 ? withCapabilities : eachClient} />
      <ActionButton id="auth-rm" values={eachClient} />
    </>
  );
}

function BusiestClientsCard() {
  const load = useQuery("/api/load").data;
  const columns: Column<ClientLoad>[] = [
    { title: "Client", value: (row) => row.client || "others" },
    { title: "Address", value: (row) => row.host },
    { title: "Pool", value: (row) => row.pool },
    ...loadColumns<ClientLoad>((row) => row),
  ];
  return (
    <Card title="Busiest clients">
      <Table
        name="busy clients"
        rows={load?.clients ?? []}
        columns={columns}
        getId={(row) => `${row.client} ${row.host} ${row.pool}`}
        emptyText="No client is reading or writing."
      />
    </Card>
  );
}
