using System.CommandLine;
using System.Globalization;
using Cairn.Cli.Cluster;
using Cairn.Cli.Shell;
using Cairn.Hosting.Wire;
using Cairn.Maps;
using Cairn.Maps.Stats;
using Cairn.Messaging.Wire;

namespace Cairn.Cli.Pgs;

/// <summary>`cairn pg`.</summary>
internal static class PgCommands
{
    public static Command Create() => new("pg", "Inspect and manage placement groups.")
    {
        CreateStatCommand(), CreateDumpCommand(), CreateMapCommand(), CreateQueryCommand(), CreateListInconsistentCommand(),
        CreateMarkUnfoundLostCommand(),
    };

    private static Command CreateStatCommand() =>
        new Command("stat", "Show the number of PGs in each state.").WithAction(async (cli, cancellationToken) =>
    {
        PgSummaryView view = PgSummaryView.From(await cli.Monitors.GetStatusAsync(cancellationToken));
        cli.Show(view, view.Write);
    });

    private static Command CreateDumpCommand()
    {
        Option<string?> pool = new("--pool", "-p") { Description = "Show only the PGs of this pool." };
        Option<string[]> states = new("--state")
            { Description = "Show only PGs in this state, such as degraded or peering. If repeated, PGs must be in all the given states." };
        Argument<string[]> pgs = new("pg") { Description = "Show only these PGs.", Arity = ArgumentArity.ZeroOrMore };
        Option<string?> osd = new("--osd") { Description = "Show only PGs whose up or acting set includes this OSD (3 or osd.3)." };
        return new Command("dump", "List PGs and their statistics.") { pgs, pool, states, osd }.WithAction(async (cli, cancellationToken) =>
        {
            PgDumpRequest request = new() { States = { cli.Get(states) ?? [] }, Pgs = { cli.Get(pgs) } };
            if (cli.Get(osd) is { } text)
            {
                request.Osd = (await cli.Monitors.GetMapAsync(cancellationToken)).RequireOsd(text).Value;
            }

            if (cli.Get(pool) is { } name)
            {
                request.Pool = (await cli.Monitors.GetMapAsync(cancellationToken)).RequirePool(name).Id;
            }

            IReadOnlyList<PgStat> stats = await cli.Monitors.ReadStreamAsync((m, options) => m.PgDump(request, options), cancellationToken);
            IReadOnlyList<PgRow> view = [.. stats.OrderBy(s => (s.Pool, s.Seed)).Select(PgRow.From)];
            cli.Show(view, output => WriteDump(view, output));
        });
    }

    private static Command CreateMapCommand()
    {
        Argument<string> pg = new("pg") { Description = "PG ID in the form POOL-ID.PG-NUMBER, for example 1.2f." };
        return new Command("map", "Show the OSDs that a PG maps to.") { pg }.WithAction(async (cli, cancellationToken) =>
        {
            OsdMap map = await cli.Monitors.GetMapAsync(cancellationToken);
            PgId id = map.RequirePg(cli.Get(pg));
            PgMapping mapping = map.MapPg(id);
            PgMapView view = new(
                map.Epoch.Value, id.ToString(), [.. mapping.Up.Select(o => o.Value)],
                mapping.UpPrimary.Value, [.. mapping.Acting.Select(o => o.Value)], mapping.ActingPrimary.Value);
            cli.Show(view, output => output.WriteLine(
                $"e{view.Epoch} pg {view.Pgid} -> up {OsdSetFormatter.Format(view.Up, view.UpPrimary)} acting "
                + $"{OsdSetFormatter.Format(view.Acting, view.ActingPrimary)}"));
        });
    }

    private static Command CreateQueryCommand()
    {
        Argument<string> pg = new("pg") { Description = "PG ID in the form POOL-ID.PG-NUMBER, for example 1.2f." };
        return new Command("query", "Show the detailed state of a PG as JSON, as reported by its primary.") { pg }.WithAction(
            async (cli, cancellationToken) =>
        {
            OsdMap map = await cli.Monitors.GetMapAsync(cancellationToken);
            PgId id = map.RequirePg(cli.Get(pg));
            using OsdAdminClients admins = new(cli.Config, cli.Time);
            QueryPgReply reply = await admins.GetPrimaryClient(map, id).QueryPgAsync(
                new QueryPgRequest { Pool = id.Pool, Seed = id.Seed }, deadline: admins.Deadline, cancellationToken: cancellationToken);
            cli.Output.WriteLine(reply.Json);
        });
    }

    private static Command CreateListInconsistentCommand()
    {
        Argument<string> pg = new("pg")
            { Description = "PG ID, for example 1.2f. 'cairn health detail' and 'cairn scrub' list inconsistent PGs." };
        return new Command(
            "list-inconsistent", "List the objects that scrubs found to be inconsistent, with the affected OSDs and errors.")
        {
            pg,
        }.WithAction(async (cli, cancellationToken) =>
        {
            OsdMap map = await cli.Monitors.GetMapAsync(cancellationToken);
            PgId id = map.RequirePg(cli.Get(pg));
            using OsdAdminClients admins = new(cli.Config, cli.Time);
            ListInconsistentReply reply = await admins.GetPrimaryClient(map, id).ListInconsistentAsync(
                new ListInconsistentRequest { Pool = id.Pool, Seed = id.Seed },
                deadline: admins.Deadline, cancellationToken: cancellationToken);
            InconsistentPgView view = InconsistentPgView.From(id, reply);
            cli.Show(view, view.Write);
        });
    }

    private static Command CreateMarkUnfoundLostCommand()
    {
        Argument<string> pg = new("pg") { Description = "PG ID, for example 1.2f. 'cairn pg query' lists its unfound objects." };
        Argument<string> how =
            new("how") { Description =
                "Action to take: revert (roll back to the newest surviving version, if any) or delete (remove the objects)." };
        how.AcceptOnlyFromAmong("revert", "delete");
        return new Command(
            "mark-unfound-lost",
            "Mark a PG's unfound objects as lost, so that blocked requests can proceed. "
            + "An object is unfound if no running OSD has its latest version.")
        {
            pg, how,
        }.WithAction(async (cli, cancellationToken) =>
        {
            OsdMap map = await cli.Monitors.GetMapAsync(cancellationToken);
            PgId id = map.RequirePg(cli.Get(pg));
            using OsdAdminClients admins = new(cli.Config, cli.Time);
            MarkUnfoundLostReply reply = await admins.GetPrimaryClient(map, id).MarkUnfoundLostAsync(
                new MarkUnfoundLostRequest { Pool = id.Pool, Seed = id.Seed, Delete = cli.Get(how) == "delete" },
                deadline: admins.Deadline,
                cancellationToken: cancellationToken);
            MarkUnfoundLostView view = new(id.ToString(), reply.Objects);
            cli.Show(
                view,
                output => output.WriteLine(view.Objects == 0 ? $"pg {view.Pgid} has no unfound objects"
                    : $"marked {view.Objects} unfound object(s) in pg {view.Pgid} as lost"));
        });
    }

    private static void WriteDump(IReadOnlyList<PgRow> view, TextWriter output)
    {
        TextTable table = new TextTable(
            "PG",
            "OBJECTS",
            "DEGRADED",
            "MISPLACED",
            "UNFOUND",
            "BYTES",
            "LOG",
            "STATE",
            "VERSION",
            "REPORTED",
            "UP",
            "ACTING",
            "DEEP SCRUB")
            .AlignRight(1, 2, 3, 4, 5, 6);
        static string FormatNumber(ulong number) => number.ToString(CultureInfo.InvariantCulture);
        foreach (PgRow pg in view)
        {
            table.AddRow(
                pg.Pgid, FormatNumber(pg.Objects), FormatNumber(pg.Degraded), FormatNumber(pg.Misplaced),
                FormatNumber(pg.Unfound), FormatNumber(pg.Bytes), FormatNumber(pg.LogEntries), pg.State, pg.Version,
                $"e{pg.ReportedEpoch}", pg.UpText, pg.ActingText, UnitFormatter.FormatTimestamp(pg.LastDeepScrubUnixMs));
        }

        table.Write(output);
    }
}

internal sealed record MarkUnfoundLostView(string Pgid, uint Objects);
