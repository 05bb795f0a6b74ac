using Cairn.Admin;
using Cairn.Admin.Osds;
using Cairn.Cli.Shell;

namespace Cairn.Cli.Commands;

/// <summary>`cairn osd`.</summary>
internal static class OsdCommands
{
    private static Parameter<bool> BelowMinSize =>
        Force("Proceed even if PGs would fall below min_size, or an OSD would fill up.");

    private static Parameter<string> Client =>
        Text("client", "Client name (client.backup), or a single instance of it (client.backup:1234567).");

    private static Command[] Queries =>
        [
            Define("tree", "Show the CRUSH hierarchy and the state of each OSD.", cli =>
                cli.ShowAsync(cli.Admin.Osds.GetTreeAsync(cli.Token), Format)
            ),
            Define("df", "Show the utilization of each OSD.", cli =>
                cli.ShowAsync(cli.Admin.Osds.GetUsageAsync(cli.Token), Format)
            ),
            Define("perf", "Show the disk and heartbeat latencies of each OSD.", cli =>
                cli.ShowAsync(cli.Admin.Osds.GetLatenciesAsync(cli.Token), Format)
            ),
            Define("stat", "Show how many OSDs are up and in.", async cli =>
            {
                OsdMapInfo map = await cli.Admin.Osds.GetMapAsync(cli.Token);
                await cli.Show(
                    new OsdStatView(
                        map.Epoch,
                        map.Osds.Count,
                        map.Osds.Count(static o => o.Up),
                        map.Osds.Count(static o => o.In)
                    ),
                    static s => [$"{s.NumOsds} osds: {s.NumUpOsds} up, {s.NumInOsds} in; epoch e{s.Epoch}"]
                );
            }),
            Define("dump", "Show the OSD map.", cli => cli.ShowAsync(cli.Admin.Osds.GetMapAsync(cli.Token), Format)),
            Define(
                "map",
                "Show the PG and OSDs that an object maps to.",
                PoolName,
                Text("object", "Object name."),
                Text("--namespace -N", "Namespace of the object.").Default(""),
                (cli, pool, name, nspace) =>
                    cli.ShowAsync(cli.Admin.Pgs.MapObjectAsync(pool, name, nspace, cli.Token), static p =>
                        [$"e{p.Epoch} pool '{p.Pool}' ({p.PoolId}) object '{p.ObjName}' -> {PgCommands.Format(p)}"]
                    )
            ),
            Define(
                "ops",
                "List the client operations in flight on an OSD, oldest first.",
                Osd,
                Flag(
                    "--slow",
                    "Show only operations older than osd_op_complaint_time. Such operations raise the SLOW_OPS health check."
                ),
                Flag("--historic", "Show completed slow operations instead of operations in flight."),
                (cli, osd, slow, historic) =>
                    historic
                        ? cli.ShowAsync(cli.Admin.Osds.ListHistoricOpsAsync(osd, cli.Token), Format)
                        : cli.ShowAsync(cli.Admin.Osds.ListOpsAsync(osd, slow, cli.Token), Format)
            ),
            Define(
                "ok-to-stop",
                "Check whether OSDs can be stopped at the same time without making any PG inactive. If a host is specified, "
                    + "any monitor on that host is also checked.",
                OsdSelection,
                (cli, osds) => ShowCheckAsync(cli, "stop", cli.Admin.Osds.CheckOkToStopAsync(osds, cli.Token))
            ),
            Define(
                "safe-to-destroy",
                "Check whether OSDs can be destroyed without losing data that is still needed.",
                OsdSelection,
                (cli, osds) => ShowCheckAsync(cli, "destroy", cli.Admin.Osds.CheckSafeToDestroyAsync(osds, cli.Token))
            ),
        ];

    private static Command[] States =>
        [
            Define(
                "out",
                "Mark OSDs out, so that their data moves to other OSDs. The OSDs stay out until they are marked in.",
                OsdSelection,
                BelowMinSize,
                (cli, osds, force) => cli.ShowAsync(cli.Admin.Osds.MarkOutAsync(osds, force, cli.Token))
            ),
            Define(
                "in",
                "Mark OSDs in, so that PGs are mapped to them again.",
                OsdSelection,
                BelowMinSize,
                (cli, osds, force) => cli.ShowAsync(cli.Admin.Osds.MarkInAsync(osds, force, cli.Token))
            ),
            Define(
                "down",
                "Mark OSDs down. An OSD that is still running is marked up again automatically.",
                OsdSelection,
                BelowMinSize,
                (cli, osds, force) => cli.ShowAsync(cli.Admin.Osds.MarkDownAsync(osds, force, cli.Token))
            ),
            Define(
                "reweight",
                "Set an OSD's override weight. Values below 1 move some of its PGs to other OSDs.",
                Osd,
                Value("weight", "Override weight, from 0 (out) to 1.", ParseDecimal),
                BelowMinSize,
                (cli, osd, weight, force) => cli.ShowAsync(cli.Admin.Osds.ReweightAsync(osd, weight, force, cli.Token))
            ),
            Define(
                "primary-affinity",
                "Set how likely an OSD is to be chosen as primary.",
                Osd,
                Value("affinity", "Primary affinity, from 0 (avoid using the OSD as primary) to 1.", ParseDecimal),
                (cli, osd, affinity) => cli.ShowAsync(cli.Admin.Osds.SetPrimaryAffinityAsync(osd, affinity, cli.Token))
            ),
            Define(
                "lost",
                "Mark an OSD as permanently lost, so that PGs stop waiting for data that may exist only on that OSD.",
                Osd,
                Confirm("Confirm that writes stored only on this OSD may be permanently lost."),
                (cli, osd, confirm) => cli.ShowAsync(cli.Admin.Osds.MarkLostAsync(osd, confirm, cli.Token))
            ),
            Define(
                "new",
                "Allocate an OSD ID. Repeating the command with the same UUID returns the same ID.",
                Value<Guid>("uuid", "UUID of the OSD's store. Default: a new random UUID.").Optional(),
                Value<int?>("--osd-id", "OSD ID to use. Default: the lowest free ID."),
                (cli, uuid, id) =>
                    cli.ShowAsync(
                        cli.Admin.Osds.CreateAsync(uuid == Guid.Empty ? Guid.NewGuid() : uuid, id, cli.Token),
                        static o => [$"{o.Osd} {o.Uuid}"]
                    )
            ),
            .. OperationCommands.OnOsds,
            Define(
                "destroy",
                "Mark an OSD as destroyed. Its data is discarded, but its ID and CRUSH location are kept for a replacement.",
                Osd,
                Confirm("Confirm that the OSD's data may be permanently discarded."),
                (cli, osd, confirm) => cli.ShowAsync(cli.Admin.Osds.DestroyAsync(osd, confirm, cli.Token))
            ),
            Define(
                "rm",
                "Remove OSDs from the OSD map and the CRUSH map. The OSDs must be down. If a bucket is specified, it is removed as well.",
                OsdSelection,
                Confirm("Proceed even if the OSDs may hold the only copy of some objects."),
                async (cli, osds, confirm) =>
                {
                    await foreach (CommandOutcome removed in cli.Admin.Osds.RemoveAsync(osds, confirm, cli.Token))
                    {
                        await cli.ShowAsync(Task.FromResult(removed));
                    }
                }
            ),
        ];

    private static Command[] Settings =>
        [
            Define(
                "set",
                "Set cluster-wide flags.",
                Texts("flag", string.Join(", ", OsdManager.FlagNames)),
                (cli, flags) => cli.ShowAsync(cli.Admin.Osds.ChangeFlagsAsync(flags, [], cli.Token))
            ),
            Define(
                "unset",
                "Unset cluster-wide flags.",
                Texts("flag", string.Join(", ", OsdManager.FlagNames)),
                (cli, flags) => cli.ShowAsync(cli.Admin.Osds.ChangeFlagsAsync([], flags, cli.Token))
            ),
            DefineGroupFlag(
                "set-group",
                "Set noout on specific OSDs, so that they are not marked out while down.",
                isSet: true
            ),
            DefineGroupFlag("unset-group", "Unset noout on specific OSDs.", isSet: false),
            Define(
                "set-ratios",
                "Set the nearfull, backfillfull and full ratios.",
                Value<double?>("--nearfull", "Fraction of an OSD's capacity above which a health warning is raised."),
                Value<double?>(
                    "--backfillfull",
                    "Fraction of an OSD's capacity above which the OSD no longer accepts backfill."
                ),
                Value<double?>(
                    "--full",
                    "Fraction of an OSD's capacity above which client writes to the OSD are refused."
                ),
                (cli, near, backfill, full) =>
                    cli.ShowAsync(cli.Admin.Osds.SetFullRatiosAsync(near, backfill, full, cli.Token))
            ),
            Group(
                "blocklist",
                "Manage the blocklist. OSDs reject all requests from blocklisted clients.",
                Define(
                    "add",
                    "Add a client to the blocklist. When the command succeeds, all running OSDs reject further operations from the client, "
                        + "including queued ones. An OSD that can reach other OSDs but no monitor may continue to serve the client until it is "
                        + "marked down; in that case, the command fails and reports that OSD.",
                    Client,
                    Duration("--ttl", "Duration of the blocklist entry. Default: 1h.", "1h"),
                    (cli, client, ttl) => cli.ShowAsync(cli.Admin.Osds.AddToBlocklistAsync(client, ttl, cli.Token))
                ),
                Define("rm", "Remove a client from the blocklist.", Client, (cli, client) =>
                    cli.ShowAsync(cli.Admin.Osds.RemoveFromBlocklistAsync(client, cli.Token))
                ),
                Define("ls", "List blocklisted clients and when their entries expire.", async cli =>
                    await cli.Show<IReadOnlyDictionary<string, string>>(
                        (await cli.Admin.Osds.GetBlocklistAsync(cli.Token)).ToDictionary(
                            b => b.Key,
                            b => FormatTimestamp(b.Value.ToUnixTimeMilliseconds())
                        ),
                        static all => all.Select(static b => $"{b.Key} until {b.Value}")
                    )
                )
            ),
        ];

    public static Command Create() =>
        Group(
            "osd",
            "Manage OSDs and the CRUSH hierarchy.",
            [.. Queries, .. States, .. Settings, .. CrushCommands.OnOsds, BalancerCommands.Balance]
        );

    /// <summary>The exit status is 0 if it is safe, and 1 if not.</summary>
    public static async Task ShowCheckAsync(Invocation cli, string verb, Task<SafetyCheck> check)
    {
        await cli.ShowAsync(check, c =>
            [c.Safe ? $"safe to {verb} {string.Join(", ", c.Daemons)}" : $"not safe: {c.Reason}"]
        );
        cli.HasFailed = !(await check).Safe;
    }

    internal static IEnumerable<string> Format(OsdUsageReport usage)
    {
        static double Share(ulong used, ulong capacity) => capacity > 0 ? (double)used / capacity : 0;
        double average = Share(usage.UsedBytes, usage.CapacityBytes);
        return TextTable
            .Format(">ID|>WEIGHT|>REWEIGHT|>SIZE|>USED|>DATA|>AVAIL|>%USE|>VAR|>PGS|STATUS", usage.Osds, o =>
                [
                    o.Id,
                    $"{o.CrushWeight:0.00000}",
                    $"{o.Reweight:0.00000}",
                    FormatBytes(o.CapacityBytes),
                    FormatBytes(o.UsedBytes),
                    FormatBytes(o.StoredBytes),
                    FormatBytes(o.AvailableBytes),
                    $"{100 * Share(o.UsedBytes, o.CapacityBytes):0.00}",
                    $"{(average > 0 ? Share(o.UsedBytes, o.CapacityBytes) / average : 0):0.00}",
                    o.Pgs,
                    Invocation.GetName(o.Status) + (o.Full ? ", full" : ""),
                ]
            )
            .Append(
                $"TOTAL {FormatBytes(usage.CapacityBytes)}, {FormatBytes(usage.UsedBytes)} used ({100 * average:0.00}%), "
                    + $"{FormatBytes(usage.AvailableBytes)} available"
            );
    }

    private static Command DefineGroupFlag(string name, string description, bool isSet) =>
        Define(
            name,
            description,
            Text("noout", "Flag name. Only noout can be set per OSD.").OneOf("noout"),
            OsdSelection,
            (cli, _, osds) => cli.ShowAsync(cli.Admin.Osds.SetNoOutAsync(osds, isSet, cli.Token))
        );

    private static IEnumerable<string> Format(IReadOnlyList<OsdTreeRow> rows) =>
        TextTable.Format(">ID|CLASS|>WEIGHT|TYPE NAME|STATUS|>REWEIGHT|>PRI-AFF", rows, static r =>
            [
                r.Id,
                r.Class ?? (r.Id >= 0 ? "" : " "),
                $"{r.Weight:0.00000}",
                new string(' ', 4 * r.Depth) + (r.Id >= 0 ? r.Name : $"{r.Type} {r.Name}"),
                r.Status is { } status ? Invocation.GetName(status) : " ",
                $"{r.Reweight, 1:0.00000}",
                $"{r.PrimaryAffinity, 1:0.00000}",
            ]
        );

    private static IEnumerable<string> Format(OsdLatencyReport report)
    {
        static string Ms(double ms) => ms > 0 ? $"{ms:0.0}ms" : "";
        return TextTable.Format(
            ">ID|CLASS|>COMMIT|>READ|>COMMIT/2MIN|>READ/2MIN|>HEARTBEAT|>READ ERRORS|VERSION|STATUS|DISK I/O",
            report.Osds,
            o =>
                [
                    o.Id,
                    o.DeviceClass,
                    Ms(o.CommitLatencyMs),
                    Ms(o.ReadLatencyMs),
                    Ms(o.SustainedCommitLatencyMs),
                    Ms(o.SustainedReadLatencyMs),
                    Ms(o.SlowestHeartbeatMs),
                    o.ReadErrors,
                    o.Version,
                    Invocation.GetName(o.Status),
                    o.DiskIo,
                ]
        );
    }

    private static IEnumerable<string> Format(OsdMapInfo map) =>
        [
            $"epoch {map.Epoch}",
            $"fsid {map.Fsid}",
            $"modified {FormatTimestamp(map.ModifiedUnixMs)}",
            $"flags {(map.Flags.Length > 0 ? map.Flags : "-")}",
            $"full_ratio {map.FullRatio} backfillfull_ratio {map.BackfillfullRatio} nearfull_ratio {map.NearfullRatio}",
            .. map.Pools.Select(PoolCommands.Format),
            .. map.Osds.Select(static o =>
                $"osd.{o.Id} {(o.Up ? "up" : "down")} {(o.In ? "in" : "out")} weight {o.Weight:0.#####} "
                + $"up_from {o.UpFrom} up_thru {o.UpThru} down_at {o.DownAt} {o.DataAddress} {o.Uuid}"
            ),
            .. map.PgTemp.Select(static p => $"pg_temp {p.Key} [{string.Join(',', p.Value)}]"),
        ];

    private static IEnumerable<string> Format(OsdOps all) =>
        TextTable
            .Format(">AGE|REQUEST|CLIENT|PG|OBJECT|STEPS|STATE", all.Ops, static o =>
                [
                    FormatMs(o.AgeMs),
                    o.Request,
                    o.Client,
                    o.Pgid,
                    o.Object,
                    o.Steps,
                    o.Slow ? $"{o.State} (slow)" : o.State,
                ]
            )
            .Append(
                $"{all.Ops.Count} ops, {all.Ops.Count(static o => o.Slow)} slow (older than {all.ComplaintMs / 1000.0:0.###} s)"
            );

    private static IEnumerable<string> Format(HistoricOps all) =>
        TextTable
            .Format("ARRIVED|>DURATION|>QUEUED|CLIENT|PG|OBJECT|STEPS|OUTCOME", all.Ops, static o =>
                [
                    FormatTimestamp(o.ArrivedUnixMs),
                    FormatMs(o.TookMs),
                    FormatMs(o.QueuedMs),
                    o.Client,
                    o.Pgid,
                    o.Object,
                    o.Steps,
                    o.Outcome,
                ]
            )
            .Append(
                $"{all.Ops.Count} ops that took at least {FormatMs(all.ThresholdMs)} (the most recent, and the slowest since the OSD "
                    + $"started)"
            );

    private static string FormatMs(ulong ms) => $"{ms / 1000.0:0.000}s";
}

internal sealed record OsdStatView(uint Epoch, int NumOsds, int NumUpOsds, int NumInOsds);
