using System.Text.Json;
using System.Text.Json.Nodes;
using Cairn.Admin.Operations;
using Cairn.Admin.Pgs;
using Cairn.Admin.Status;
using Cairn.Cli.Shell;

namespace Cairn.Cli.Commands;

/// <summary>`cairn pg` and `cairn scrub`.</summary>
internal static class PgCommands
{
    /// <summary>The value of a position in a set that has no OSD.</summary>
    private const int NoOsd = int.MaxValue;

    public static Command Scrub =>
        Define(
            "scrub",
            "Scrub PGs to check that their replicas are consistent, and wait for the result.",
            Texts(
                    "target",
                    "Pools, PGs or OSDs (osd.3) to scrub. "
                        + "Specifying an OSD selects all PGs stored on that OSD. Default: all PGs."
                )
                .Optional(),
            Flag(
                "--deep",
                "Perform a deep scrub, which reads and verifies all object data in addition to sizes and attributes."
            ),
            Flag("--repair", "Repair inconsistent replicas from the authoritative copy. Implies --deep."),
            Duration("--timeout", "Maximum time to wait for the scrubs, which continue afterward. Default: 1h.", "1h"),
            OperationCommands.NoWait,
            ScrubAsync
        );

    private static Parameter<string> Pg => Text("pg", "PG ID in the form POOL-ID.PG-NUMBER, for example 1.2f.");

    public static Command Create() =>
        Group(
            "pg",
            "Inspect and manage placement groups.",
            DefineStat(),
            DefineDump(),
            DefineMap(),
            DefineMove(),
            DefineQuery(),
            DefineListInconsistent(),
            DefineMarkUnfoundLost()
        );

    public static string Format(PgPlacement placement)
    {
        string up = FormatSet(placement.Up, placement.UpPrimary);
        string acting = FormatSet(placement.Acting, placement.ActingPrimary);
        return $"pg {placement.Pgid} -> up {up} acting {acting}";
    }

    private static async Task ScrubAsync(
        Invocation cli,
        string[]? targets,
        bool deep,
        bool repair,
        TimeSpan timeout,
        bool noWait
    )
    {
        ScrubDepth depth = ScrubDepth.Shallow;
        if (repair)
        {
            depth = ScrubDepth.Repair;
        }
        else if (deep)
        {
            depth = ScrubDepth.Deep;
        }

        StartedOperation<ScrubResult> scrub = await cli.Admin.Pgs.BeginScrubAsync(targets!, depth, timeout, cli.Token);
        await OperationCommands.RunAsync(cli, title: null, scrub, noWait, (result, _) =>
        {
            cli.HasFailed = result.Errors > 0;
            return cli.Show(result, _ => FormatScrubResult(result, depth));
        });
    }

    private static IEnumerable<string> FormatScrubResult(ScrubResult result, ScrubDepth depth)
    {
        string verb = result.Deep ? "deep-scrubbed" : "scrubbed";
        string duration = FormatDuration(TimeSpan.FromSeconds(result.Seconds));
        string errors = result.Errors == 0 ? "no errors" : $"{result.Errors} error(s)";
        yield return $"{verb} {result.Pgs} PG(s) in {duration}: {errors}";

        foreach (string pg in result.Inconsistent)
        {
            string advice =
                depth == ScrubDepth.Repair
                    ? ". Those without a good copy must be rewritten or removed; for the others, repeat the repair"
                    : $", or 'cairn scrub --repair {pg}' to repair them from the authoritative copy";
            yield return $"  {pg} is inconsistent: run 'cairn pg list-inconsistent {pg}' to list the objects{advice}";
        }
    }

    private static Command DefineStat() => Define("stat", "Show the number of PGs in each state.", ShowSummaryAsync);

    private static async Task ShowSummaryAsync(Invocation cli)
    {
        ClusterStatus status = await cli.Admin.Cluster.GetStatusAsync(cli.Token);
        DataSummary data = status.Data;
        PgSummaryView summary = new(
            status.Osds.Epoch,
            data.Pgs,
            data.PgStates,
            data.Objects,
            data.Bytes,
            data.UsedBytes,
            data.AvailableBytes,
            data.CapacityBytes,
            data.ObjectCopies,
            data.ObjectsDegraded,
            data.ObjectsMisplaced,
            data.ObjectsUnfound
        );
        await cli.Show(summary, _ => [FormatSummary(data)]);
    }

    private static string FormatSummary(DataSummary data)
    {
        IEnumerable<string> stateCounts = data.PgStates.Select(static state => $"{state.Value} {state.Key}");
        string states = string.Join(", ", stateCounts.DefaultIfEmpty("none"));
        string usage =
            $"{FormatBytes(data.Bytes)} data, {FormatBytes(data.UsedBytes)} used, "
            + $"{FormatBytes(data.AvailableBytes)} / {FormatBytes(data.CapacityBytes)} avail";

        string degraded = FormatShare(data.ObjectsDegraded, data.ObjectCopies, "degraded");
        string misplaced = FormatShare(data.ObjectsMisplaced, data.ObjectCopies, "misplaced");
        string unfound = FormatShare(data.ObjectsUnfound, data.Objects, "unfound");
        return $"{data.Pgs} pgs: {states}; {usage}{degraded}{misplaced}{unfound}";
    }

    private static string FormatShare(ulong count, ulong total, string condition) =>
        count == 0 ? "" : $"; {count}/{total} objects {condition} ({FormatPercent(count, total)}%)";

    private static Command DefineDump() =>
        Define(
            "dump",
            "List PGs and their statistics.",
            Texts("pg", "Show only these PGs.").Optional(),
            Text("--pool -p", "Show only the PGs of this pool."),
            Texts(
                "--state",
                "Show only PGs in this state, such as degraded or peering. "
                    + "If repeated, PGs must be in all the given states."
            ),
            Text("--osd", "Show only PGs whose up or acting set includes this OSD (3 or osd.3)."),
            DumpAsync
        );

    private static async Task DumpAsync(Invocation cli, string[]? pgs, string? pool, string[] states, string? osd)
    {
        IReadOnlyList<PgReport> reports = await cli.Admin.Pgs.ListAsync(pgs, pool, states, osd, cli.Token);
        await cli.Show(reports, FormatReports);
    }

    /// <summary>Formats a table of placement groups. A title that starts with '>' is right-aligned.</summary>
    private static IEnumerable<string> FormatReports(IReadOnlyList<PgReport> reports)
    {
        const string Header =
            "PG|>OBJECTS|>DEGRADED|>MISPLACED|>UNFOUND|>BYTES|>LOG|STATE|VERSION|REPORTED|UP|ACTING|DEEP SCRUB";
        return TextTable.Format(Header, reports, static pg =>
            [
                pg.Pgid,
                pg.Objects,
                pg.Degraded,
                pg.Misplaced,
                pg.Unfound,
                pg.Bytes,
                pg.LogEntries,
                pg.State,
                pg.Version,
                $"e{pg.ReportedEpoch}",
                FormatSet(pg.Up, pg.UpPrimary),
                FormatSet(pg.Acting, pg.ActingPrimary),
                FormatTimestamp(pg.LastDeepScrubUnixMs),
            ]
        );
    }

    private static Command DefineMap() => Define("map", "Show the OSDs that a PG maps to.", Pg, MapAsync);

    private static async Task MapAsync(Invocation cli, string pg)
    {
        PgPlacement placement = await cli.Admin.Pgs.MapAsync(pg, cli.Token);
        await cli.Show(placement, _ => [$"e{placement.Epoch} {Format(placement)}"]);
    }

    private static Command DefineMove() =>
        Define(
            "move",
            "Move one replica or shard of a PG to another OSD, if the CRUSH rule allows that and the OSD has room.",
            Pg,
            Value("from", "The OSD that the PG is mapped to, for example 3 or osd.3.", ParseOsd),
            Value("to", "The OSD that takes its place.", ParseOsd),
            (cli, pg, from, to) => cli.ShowAsync(cli.Admin.Balancer.MovePgAsync(pg, from, to, cli.Token))
        );

    private static Command DefineQuery() =>
        Define("query", "Show the detailed state of a PG as JSON, as reported by its primary.", Pg, QueryAsync);

    private static async Task QueryAsync(Invocation cli, string pg)
    {
        JsonElement state = await cli.Admin.Pgs.QueryAsync(pg, cli.Token);
        await cli.Show(state, _ => [JsonObject.Create(state)!.ToJsonString(Invocation.IndentedJson)]);
    }

    private static Command DefineListInconsistent() =>
        Define(
            "list-inconsistent",
            "List the objects that scrubs found to be inconsistent, with the affected OSDs and errors.",
            Text("pg", "PG ID, for example 1.2f. 'cairn health detail' and 'cairn scrub' list inconsistent PGs."),
            (cli, pg) => cli.ShowAsync(cli.Admin.Pgs.ListInconsistentAsync(pg, cli.Token), FormatInconsistentPg)
        );

    /// <summary>Formats a table of a PG's bad replicas, and a note if the primary could not list all of them.</summary>
    private static IEnumerable<string> FormatInconsistentPg(InconsistentPg pg)
    {
        List<string> lines = [];
        if (pg.Objects.Count > 0)
        {
            lines.AddRange(FormatBadReplicas(pg.Objects));
        }

        // The error count includes the bad replicas of objects that are not in the list.
        long listed = pg.Objects.Sum(static info => (long)info.Copies.Count);
        long unlisted = pg.Errors - listed;
        if (unlisted > 0)
        {
            lines.Add(
                $"details are unavailable for {unlisted} more inconsistent replica(s); "
                    + $"run 'cairn scrub --deep {pg.Pgid}' to list them"
            );
        }

        if (lines.Count == 0)
        {
            lines.Add($"no inconsistent objects have been found in pg {pg.Pgid}");
        }

        return lines;
    }

    private static IEnumerable<string> FormatBadReplicas(IReadOnlyList<InconsistentObjectInfo> objects)
    {
        List<object?[]> rows = [];
        foreach (InconsistentObjectInfo info in objects)
        {
            string goodCopy = info.GoodOsd is null ? "" : $"osd.{info.GoodOsd}";
            foreach (BadReplica copy in info.Copies)
            {
                rows.Add([info.Name, info.Namespace, $"osd.{copy.Osd}", string.Join(',', copy.Errors), goodCopy]);
            }
        }

        return TextTable.Format("OBJECT|NAMESPACE|BAD COPY|ERRORS|GOOD COPY", rows, static cells => cells);
    }

    private static Command DefineMarkUnfoundLost() =>
        Define(
            "mark-unfound-lost",
            "Mark a PG's unfound objects as lost, so that blocked requests can proceed. "
                + "An object is unfound if no running OSD has its latest version.",
            Text("pg", "PG ID, for example 1.2f. 'cairn pg query' lists its unfound objects."),
            Text(
                    "how",
                    "Action to take: revert (roll back to the newest surviving version, "
                        + "if any) or delete (remove the objects)."
                )
                .OneOf("revert", "delete"),
            Confirm("Confirm that the latest writes to the unfound objects are permanently lost."),
            MarkUnfoundLostAsync
        );

    private static async Task MarkUnfoundLostAsync(Invocation cli, string pg, string how, bool confirm)
    {
        bool delete = how == "delete";
        uint objects = await cli.Admin.Pgs.MarkUnfoundLostAsync(pg, delete, confirm, cli.Token);

        string message =
            objects == 0 ? $"pg {pg} has no unfound objects" : $"marked {objects} unfound object(s) in pg {pg} as lost";
        await cli.Show(new MarkUnfoundLostView(pg, objects), _ => [message]);
    }

    /// <summary>
    /// Formats a set of OSDs and its primary as Ceph does: [1,3,0]p1. An empty position is printed as NONE.
    /// </summary>
    private static string FormatSet(int[] osds, int primary)
    {
        IEnumerable<string> positions = osds.Select(static osd => osd == NoOsd ? "NONE" : $"{osd}");
        return $"[{string.Join(',', positions)}]p{primary}";
    }
}

internal sealed record MarkUnfoundLostView(string Pgid, uint Objects);

internal sealed record PgSummaryView(
    uint Epoch,
    uint Pgs,
    IReadOnlyDictionary<string, uint> PgStates,
    ulong Objects,
    ulong Bytes,
    ulong UsedBytes,
    ulong AvailableBytes,
    ulong CapacityBytes,
    ulong ObjectCopies,
    ulong ObjectsDegraded,
    ulong ObjectsMisplaced,
    ulong ObjectsUnfound
);
