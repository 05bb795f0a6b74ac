import { ActionButton } from "../../actions/ActionButton";
import type { Api } from "../../api/types";
import { useQuery } from "../../api/useQuery";
import { Card } from "../../components/Card";
import { Loaded } from "../../components/Loaded";
import { formatTime, NO_VALUE } from "../../format";
import { codeColumn, type Column } from "../../table/columns";
import { Table } from "../../table/Table";
import { IdentityLink, PolicyButtons, PolicyDocument } from "./IdentityPage";

type Rights = Api["S3IdentityOverview"];
type Identity = Api["S3Identity"];
type AccessKey = Api["S3AccessKey"];
type Policy = Api["S3StoredPolicy"];
type Provider = Api["S3Provider"];

/** Lists the access keys, policies, groups, roles and identity providers. */
export function RightsCards() {
  const query = useQuery("/api/s3-rights");
  return (
    <Loaded query={query}>
      {(rights) => (
        <>
          <AccessKeysCard {...rights} />
          <PoliciesCard {...rights} />
          <GroupsCard {...rights} />
          <RolesCard {...rights} />
          <ProvidersCard {...rights} />
        </>
      )}
    </Loaded>
  );
}

function AccessKeysCard({ identities }: Rights) {
  const keys: AccessKey[] = identities.flatMap((identity) => identity.keys ?? []);
  const columns: Column<AccessKey>[] = [
    codeColumn("Access key", (key) => key.id),
    { title: "User", value: (key) => key.user },
    { title: "State", value: (key) => key.state },
    { title: "Restriction", value: (key) => key.summary || NO_VALUE },
    { title: "Expires", value: (key) => (key.expires ? formatTime(key.expires) : NO_VALUE) },
  ];

  function renderActions(selected: AccessKey[]) {
    const eachKey = selected.map((key) => ({ user: key.user, key: key.id }));
    return (
      <>
        <ActionButton id="s3-key-disable" values={eachKey} />
        <ActionButton id="s3-key-enable" values={eachKey} />
        <ActionButton id="s3-key-rm" values={eachKey} />
      </>
    );
  }

  return (
    <Card title="Access keys">
      <Table name="keys" rows={keys} columns={columns} actions={renderActions} emptyText="There are no keys." />
    </Card>
  );
}

function PoliciesCard({ policies }: Rights) {
  const columns: Column<Policy>[] = [
    {
      title: "Policy",
      value: (policy) => policy.name,
      render: (policy) => <PolicyDocument title={policy.name} text={policy.document} />,
    },
    { title: "Type", value: (policy) => (policy.is_built_in ? "built-in" : "stored") },
    { title: "Attachments", value: (policy) => policy.attached_to.length },
  ];

  function renderActions(selected: Policy[]) {
    // The field for the document has one line. In JSON, line breaks and tabs can only separate tokens.
    const eachEdit = selected.map(({ name, document }) => ({
      policy: name,
      document: document.replace(/ *[\r\n\t]+ */g, " "),
    }));
    return (
      <>
        {selected.length <= 1 && <ActionButton id="s3-policy-set" values={eachEdit} />}
        <ActionButton id="s3-policy-rm" values={selected.map(({ name }) => ({ policy: name }))} />
      </>
    );
  }

  return (
    <Card title="Policies" actions={<ActionButton id="s3-policy-create" />}>
      <Table name="policies" rows={policies} columns={columns} actions={renderActions} emptyText="There are none." />
    </Card>
  );
}

function GroupsCard({ identities }: Rights) {
  const groups = identities.filter((identity) => identity.kind === "group");
  const columns: Column<Identity>[] = [
    ...getIdentityColumns("Group"),
    { title: "Members", value: (group) => group.members?.length ?? 0 },
  ];

  function renderActions(selected: Identity[]) {
    return (
      <>
        <PolicyButtons identities={selected.map(({ name }) => `group/${name}`)} />
        <ActionButton id="s3-group-rm" values={selected.map(({ name }) => ({ group: name }))} />
      </>
    );
  }

  return (
    <Card title="Groups" actions={<ActionButton id="s3-group-create" />}>
      <Table name="groups" rows={groups} columns={columns} actions={renderActions} emptyText="There are no groups." />
    </Card>
  );
}

function RolesCard({ identities }: Rights) {
  const roles = identities.filter((identity) => identity.kind === "role");
  const columns = getIdentityColumns("Role");

  function renderActions(selected: Identity[]) {
    const eachRole = selected.map(({ name }) => ({ role: name }));
    return (
      <>
        <PolicyButtons identities={selected.map(({ name }) => `role/${name}`)} />
        <ActionButton id="s3-role-revoke-sessions" values={eachRole} />
        <ActionButton id="s3-role-rm" values={eachRole} />
      </>
    );
  }

  return (
    <Card title="Roles" actions={<ActionButton id="s3-role-create" />}>
      <Table name="roles" rows={roles} columns={columns} actions={renderActions} emptyText="There are no roles." />
    </Card>
  );
}

function ProvidersCard({ providers }: Rights) {
  const columns: Column<Provider>[] = [
    { title: "Provider", value: (provider) => provider.name },
    { title: "Audiences", value: (provider) => provider.audiences.join(", ") },
    { title: "Keys", value: (provider) => (provider.has_keys ? "stored" : "discovered") },
    { title: "State", value: (provider) => (provider.is_revoked ? "revoked" : "active") },
  ];

  function renderActions(selected: Provider[]) {
    return <ActionButton id="s3-provider-rm" values={selected.map(({ name }) => ({ provider: name }))} />;
  }

  return (
    <Card title="Identity providers" actions={<ActionButton id="s3-provider-add" />}>
      <Table
        name="providers"
        rows={providers}
        columns={columns}
        actions={renderActions}
        emptyText="There are no identity providers."
      />
    </Card>
  );
}

function getIdentityColumns(title: string): Column<Identity>[] {
  return [
    { title, value: ({ name }) => name, render: ({ kind, name }) => <IdentityLink kind={kind} name={name} /> },
    { title: "Policies", value: ({ policies }) => policies.map(({ name }) => name).join(", ") || NO_VALUE },
  ];
}
