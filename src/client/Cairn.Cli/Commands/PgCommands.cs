using Cairn.Admin.Pgs;
using Cairn.Admin.Status;
using Cairn.Cli.Shell;

namespace Cairn.Cli.Commands;

/// <summary>`cairn pg` and `cairn scrub`.</summary>
internal static class PgCommands
{
    public static Command Scrub =>
        Define(
            "scrub",
            "Scrub PGs to check that their replicas are consistent, and wait for the result.",
            Texts(
                    "target",
                    "Pools, PGs or OSDs (osd.3) to scrub. Specifying an OSD selects all PGs stored on that OSD. Default: all PGs."
                )
                .Optional(),
            Flag(
                "--deep",
                "Perform a deep scrub, which reads and verifies all object data in addition to sizes and attributes."
            ),
            Flag("--repair", "Repair inconsistent replicas from the authoritative copy. Implies --deep."),
            Duration("--timeout", "Maximum time to wait for the scrubs to finish. Default: 1h.", "1h"),
            async (cli, targets, deep, repair, timeout) =>
            {
                ScrubDepth depth =
                    repair ? ScrubDepth.Repair
                    : deep ? ScrubDepth.Deep
                    : ScrubDepth.Shallow;
                ScrubResult result = await cli.Admin.Pgs.ScrubAsync(targets!, depth, timeout, cli.Token);
                cli.HasFailed = result.Errors > 0;
                await cli.Show(result, r =>
                    [
                        $"{(r.Deep ? "deep-scrubbed" : "scrubbed")} {r.Pgs} PG(s) in {FormatDuration(TimeSpan.FromSeconds(r.Seconds))}: "
                            + (r.Errors == 0 ? "no errors" : $"{r.Errors} error(s)"),
                        .. r.Inconsistent.Select(pg =>
                            $"  {pg} is inconsistent: run 'cairn pg list-inconsistent {pg}' to list the objects"
                            + (
                                repair
                                    ? ". Those without a good copy must be rewritten or removed; for the others, repeat the repair"
                                    : $", or 'cairn scrub --repair {pg}' to repair them from the authoritative copy"
                            )
                        ),
                    ]
                );
            }
        );

    private static Parameter<string> Pg => Text("pg", "PG ID in the form POOL-ID.PG-NUMBER, for example 1.2f.");

    public static Command Create() =>
        Group(
            "pg",
            "Inspect and manage placement groups.",
            Define("stat", "Show the number of PGs in each state.", async cli =>
            {
                (_, _, _, OsdCounts osds, DataSummary d, _, _) = await cli.Admin.Cluster.GetStatusAsync(cli.Token);
                PgSummaryView summary = new(
                    osds.Epoch,
                    d.Pgs,
                    d.PgStates,
                    d.Objects,
                    d.Bytes,
                    d.UsedBytes,
                    d.AvailableBytes,
                    d.CapacityBytes,
                    d.ObjectCopies,
                    d.ObjectsDegraded,
                    d.ObjectsMisplaced,
                    d.ObjectsUnfound
                );
                await cli.Show(summary, _ => [Format(d)]);
            }),
            Define(
                "dump",
                "List PGs and their statistics.",
                Texts("pg", "Show only these PGs.").Optional(),
                Text("--pool -p", "Show only the PGs of this pool."),
                Texts(
                    "--state",
                    "Show only PGs in this state, such as degraded or peering. If repeated, PGs must be in all the given states."
                ),
                Text("--osd", "Show only PGs whose up or acting set includes this OSD (3 or osd.3)."),
                (cli, pgs, pool, states, osd) =>
                    cli.ShowAsync(cli.Admin.Pgs.ListAsync(pgs, pool, states, osd, cli.Token), static all =>
                        TextTable.Format(
                            "PG|>OBJECTS|>DEGRADED|>MISPLACED|>UNFOUND|>BYTES|>LOG|STATE|VERSION|REPORTED|UP|ACTING|DEEP SCRUB",
                            all,
                            static p =>
                                [
                                    p.Pgid,
                                    p.Objects,
                                    p.Degraded,
                                    p.Misplaced,
                                    p.Unfound,
                                    p.Bytes,
                                    p.LogEntries,
                                    p.State,
                                    p.Version,
                                    $"e{p.ReportedEpoch}",
                                    FormatSet(p.Up, p.UpPrimary),
                                    FormatSet(p.Acting, p.ActingPrimary),
                                    FormatTimestamp(p.LastDeepScrubUnixMs),
                                ]
                        )
                    )
            ),
            Define("map", "Show the OSDs that a PG maps to.", Pg, (cli, pg) =>
                cli.ShowAsync(cli.Admin.Pgs.MapAsync(pg, cli.Token), static p => [$"e{p.Epoch} {Format(p)}"])
            ),
            Define("query", "Show the detailed state of a PG as JSON, as reported by its primary.", Pg, (cli, pg) =>
                cli.ShowAsync(cli.Admin.Pgs.QueryAsync(pg, cli.Token), static state =>
                    [System.Text.Json.Nodes.JsonObject.Create(state)!.ToJsonString(Invocation.IndentedJson)]
                )
            ),
            Define(
                "list-inconsistent",
                "List the objects that scrubs found to be inconsistent, with the affected OSDs and errors.",
                Text("pg", "PG ID, for example 1.2f. 'cairn health detail' and 'cairn scrub' list inconsistent PGs."),
                (cli, pg) => cli.ShowAsync(cli.Admin.Pgs.ListInconsistentAsync(pg, cli.Token), Format)
            ),
            Define(
                "mark-unfound-lost",
                "Mark a PG's unfound objects as lost, so that blocked requests can proceed. "
                    + "An object is unfound if no running OSD has its latest version.",
                Text("pg", "PG ID, for example 1.2f. 'cairn pg query' lists its unfound objects."),
                Text(
                        "how",
                        "Action to take: revert (roll back to the newest surviving version, if any) or delete (remove the objects)."
                    )
                    .OneOf("revert", "delete"),
                Confirm("Confirm that the latest writes to the unfound objects are permanently lost."),
                async (cli, pg, how, confirm) =>
                    await cli.Show(
                        new MarkUnfoundLostView(
                            pg,
                            await cli.Admin.Pgs.MarkUnfoundLostAsync(pg, how == "delete", confirm, cli.Token)
                        ),
                        r =>
                            [
                                r.Objects == 0
                                    ? $"pg {pg} has no unfound objects"
                                    : $"marked {r.Objects} unfound object(s) in pg {pg} as lost",
                            ]
                    )
            )
        );

    public static string Format(PgPlacement p) =>
        $"pg {p.Pgid} -> up {FormatSet(p.Up, p.UpPrimary)} acting {FormatSet(p.Acting, p.ActingPrimary)}";

    /// <summary>
    /// Formats a set of OSDs and its primary as Ceph does: [1,3,0]p1. An empty position is printed as NONE.
    /// </summary>
    private static string FormatSet(int[] osds, int primary) =>
        $"[{string.Join(',', osds.Select(static o => o == int.MaxValue ? "NONE" : $"{o}"))}]p{primary}";

    private static string Format(DataSummary d)
    {
        static string Ratio(ulong part, ulong total, string what) =>
            part == 0 ? "" : $"; {part}/{total} objects {what} ({FormatPercent(part, total)}%)";
        return $"{d.Pgs} pgs: {string.Join(", ", d.PgStates.Select(static s => $"{s.Value} {s.Key}").DefaultIfEmpty("none"))}; "
            + $"{FormatBytes(d.Bytes)} data, {FormatBytes(d.UsedBytes)} used, {FormatBytes(d.AvailableBytes)} / "
            + $"{FormatBytes(d.CapacityBytes)} avail"
            + Ratio(d.ObjectsDegraded, d.ObjectCopies, "degraded")
            + Ratio(d.ObjectsMisplaced, d.ObjectCopies, "misplaced")
            + Ratio(d.ObjectsUnfound, d.Objects, "unfound");
    }

    private static IEnumerable<string> Format(InconsistentPg pg)
    {
        long unlisted = pg.Errors - pg.Objects.Sum(static o => (long)o.Copies.Count);
        IEnumerable<string> table =
            pg.Objects.Count == 0
                ? []
                : TextTable.Format(
                    "OBJECT|NAMESPACE|BAD COPY|ERRORS|GOOD COPY",
                    pg.Objects.SelectMany(static o => o.Copies, static (o, copy) => (o, copy)),
                    static r =>
                        [
                            r.o.Name,
                            r.o.Namespace,
                            $"osd.{r.copy.Osd}",
                            string.Join(',', r.copy.Errors),
                            r.o.GoodOsd is { } g ? $"osd.{g}" : "",
                        ]
                );
        return unlisted > 0
            ? table.Append(
                $"details are unavailable for {unlisted} more inconsistent replica(s); run 'cairn scrub --deep {pg.Pgid}' to list them"
            )
            : table.DefaultIfEmpty($"no inconsistent objects have been found in pg {pg.Pgid}");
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
