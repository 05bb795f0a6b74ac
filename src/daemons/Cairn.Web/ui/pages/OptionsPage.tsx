import { ActionButton } from "../actions/ActionButton";
import type { Api } from "../api/types";
import { useQuery } from "../api/useQuery";
import { Card } from "../components/Card";
import { Loaded } from "../components/Loaded";
import { Page } from "../components/Page";
import { codeColumn, type Column } from "../table/columns";
import { Table } from "../table/Table";

/** Lists the options that the monitors store, and all options that exist. */
export function OptionsPage() {
  const query = useQuery("/api/options");
  return (
    <Page title="Options" actions={<ActionButton id="config-set" primary />}>
      <Loaded query={query}>
        {(overview) => (
          <>
            <CentralOptionsCard {...overview} />
            <KnownOptionsCard {...overview} />
          </>
        )}
      </Loaded>
    </Page>
  );
}

function CentralOptionsCard({ central }: Api["OptionOverview"]) {
  const columns: Column<Api["CentralOption"]>[] = [
    codeColumn("Option", (option) => option.name),
    { title: "Applies to", value: (option) => option.who },
    { title: "Value", value: (option) => option.value },
  ];

  function renderActions(selected: Api["CentralOption"][]) {
    const eachOption = selected.map((option) => ({ who: option.who, option: option.name }));
    return (
      <>
        <ActionButton id="config-set" label="Change" values={eachOption} />
        <ActionButton id="config-rm" values={eachOption} />
      </>
    );
  }

  return (
    <Card title="Set in the cluster">
      <Table
        name="set options"
        rows={central}
        columns={columns}
        getId={(option) => `${option.who} ${option.name}`}
        actions={renderActions}
        emptyText="The configuration files and the defaults apply."
      />
    </Card>
  );
}

function KnownOptionsCard({ known }: Api["OptionOverview"]) {
  const columns: Column<Api["OptionDescription"]>[] = [
    codeColumn("Option", (option) => option.name),
    { title: "Default", value: (option) => option.default ?? "" },
    { title: "Description", value: describeOption },
  ];

  function renderActions(selected: Api["OptionDescription"][]) {
    return <ActionButton id="config-set" values={selected.map((option) => ({ who: "global", option: option.name }))} />;
  }

  return (
    <Card title="All options">
      <Table name="options" rows={known} columns={columns} actions={renderActions} emptyText="" />
    </Card>
  );
}

function describeOption({ description, allowed }: Api["OptionDescription"]): string {
  return allowed ? `${description} Allowed: ${allowed}.` : description;
}
