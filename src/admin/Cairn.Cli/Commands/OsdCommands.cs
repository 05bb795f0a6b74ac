using Cairn.Admin.Osds;
using Cairn.Admin.Pgs;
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
            DefineTree(),
            DefineDf(),
            DefinePerf(),
            DefineStat(),
            DefineDump(),
            DefineMap(),
            DefineOps(),
            DefineOkToStop(),
            DefineSafeToDestroy(),
        ];

    private static Command[] States =>
        [
            DefineOut(),
            DefineIn(),
            DefineDown(),
            DefineReweight(),
            DefinePrimaryAffinity(),
            DefineLost(),
            DefineNew(),
            .. OperationCommands.OnOsds,
            DefineDestroy(),
            DefineRemove(),
        ];

    private static Command[] Settings =>
        [
            DefineSet(),
            DefineUnset(),
            DefineGroupFlag(
                "set-group",
                "Set noout on specific OSDs, so that they are not marked out while down.",
                isSet: true
            ),
            DefineGroupFlag("unset-group", "Unset noout on specific OSDs.", isSet: false),
            DefineSetRatios(),
            DefineBlocklistGroup(),
        ];

    public static Command Create() =>
        Group(
            "osd",
            "Manage OSDs and the CRUSH hierarchy.",
            [.. Queries, .. States, .. Settings, .. CrushCommands.OnOsds, BalancerCommands.Balance]
        );

    /// <summary>Prints the result of a safety check. The command fails if the action is not safe.</summary>
    public static async Task ShowCheckAsync(Invocation cli, string verb, Task<SafetyCheck> check)
    {
        SafetyCheck result = await check;
        string verdict = result.Safe
            ? $"safe to {verb} {string.Join(", ", result.Daemons)}"
            : $"not safe: {result.Reason}";
        await cli.Show(result, _ => [verdict]);
        cli.HasFailed = !result.Safe;
    }

    internal static IEnumerable<string> Format(OsdUsageReport usage)
    {
        const string Header = ">ID|>WEIGHT|>REWEIGHT|>SIZE|>USED|>DATA|>AVAIL|>%USE|>VAR|>PGS|STATUS";

        double average = GetUtilization(usage.UsedBytes, usage.CapacityBytes);
        IEnumerable<string> table = TextTable.Format(Header, usage.Osds, osd => GetUsageCells(osd, average));
        string total =
            $"TOTAL {FormatBytes(usage.CapacityBytes)}, {FormatBytes(usage.UsedBytes)} used ({100 * average:0.00}%), "
            + $"{FormatBytes(usage.AvailableBytes)} available";
        return [.. table, total];
    }

    private static Command DefineTree() =>
        Define("tree", "Show the CRUSH hierarchy and the state of each OSD.", cli =>
            cli.ShowAsync(cli.Admin.Osds.GetTreeAsync(cli.Token), FormatTree)
        );

    private static Command DefineDf() =>
        Define("df", "Show the utilization of each OSD.", cli =>
            cli.ShowAsync(cli.Admin.Osds.GetUsageAsync(cli.Token), Format)
        );

    private static Command DefinePerf() =>
        Define("perf", "Show the disk and heartbeat latencies of each OSD.", cli =>
            cli.ShowAsync(cli.Admin.Osds.GetLatenciesAsync(cli.Token), FormatLatencies)
        );

    private static Command DefineStat() => Define("stat", "Show how many OSDs are up and in.", ShowCountsAsync);

    private static async Task ShowCountsAsync(Invocation cli)
    {
        OsdMapInfo map = await cli.Admin.Osds.GetMapAsync(cli.Token);
        int total = map.Osds.Count;
        int upCount = map.Osds.Count(static osd => osd.Up);
        int inCount = map.Osds.Count(static osd => osd.In);

        OsdStatView view = new(map.Epoch, total, upCount, inCount);
        await cli.Show(view, _ => [$"{total} osds: {upCount} up, {inCount} in; epoch e{map.Epoch}"]);
    }

    private static Command DefineDump() =>
        Define("dump", "Show the OSD map.", cli => cli.ShowAsync(cli.Admin.Osds.GetMapAsync(cli.Token), FormatMap));

    private static Command DefineMap() =>
        Define(
            "map",
            "Show the PG and OSDs that an object maps to.",
            PoolName,
            Text("object", "Object name."),
            Text("--namespace -N", "Namespace of the object.").Default(""),
            MapObjectAsync
        );

    private static async Task MapObjectAsync(Invocation cli, string pool, string name, string nspace)
    {
        ObjectPlacement placement = await cli.Admin.Pgs.MapObjectAsync(pool, name, nspace, cli.Token);
        string source = $"pool '{placement.Pool}' ({placement.PoolId}) object '{placement.ObjName}'";
        await cli.Show(placement, _ => [$"e{placement.Epoch} {source} -> {PgCommands.Format(placement)}"]);
    }

    private static Command DefineOps() =>
        Define(
            "ops",
            "List the client operations in flight on an OSD, oldest first.",
            Osd,
            Flag(
                "--slow",
                "Show only operations older than osd_op_complaint_time. "
                    + "Such operations raise the SLOW_OPS health check."
            ),
            Flag("--historic", "Show completed slow operations instead of operations in flight."),
            ListOpsAsync
        );

    private static Task ListOpsAsync(Invocation cli, int osd, bool slow, bool historic)
    {
        if (historic)
        {
            return cli.ShowAsync(cli.Admin.Osds.ListHistoricOpsAsync(osd, cli.Token), FormatHistoricOps);
        }

        return cli.ShowAsync(cli.Admin.Osds.ListOpsAsync(osd, slow, cli.Token), FormatOpsInFlight);
    }

    private static Command DefineOkToStop() =>
        Define(
            "ok-to-stop",
            "Check whether OSDs can be stopped at the same time without making any PG inactive. "
                + "If a host is specified, any monitor on that host is also checked.",
            OsdSelection,
            (cli, osds) => ShowCheckAsync(cli, "stop", cli.Admin.Osds.CheckOkToStopAsync(osds, cli.Token))
        );

    private static Command DefineSafeToDestroy() =>
        Define(
            "safe-to-destroy",
            "Check whether OSDs can be destroyed without losing data that is still needed.",
            OsdSelection,
            (cli, osds) => ShowCheckAsync(cli, "destroy", cli.Admin.Osds.CheckSafeToDestroyAsync(osds, cli.Token))
        );

    private static Command DefineOut() =>
        Define(
            "out",
            "Mark OSDs out, so that their data moves to other OSDs. The OSDs stay out until they are marked in.",
            OsdSelection,
            BelowMinSize,
            (cli, osds, force) => cli.ShowAsync(cli.Admin.Osds.MarkOutAsync(osds, force, cli.Token))
        );

    private static Command DefineIn() =>
        Define(
            "in",
            "Mark OSDs in, so that PGs are mapped to them again.",
            OsdSelection,
            BelowMinSize,
            (cli, osds, force) => cli.ShowAsync(cli.Admin.Osds.MarkInAsync(osds, force, cli.Token))
        );

    private static Command DefineDown() =>
        Define(
            "down",
            "Mark OSDs down. An OSD that is still running is marked up again automatically.",
            OsdSelection,
            BelowMinSize,
            (cli, osds, force) => cli.ShowAsync(cli.Admin.Osds.MarkDownAsync(osds, force, cli.Token))
        );

    private static Command DefineReweight() =>
        Define(
            "reweight",
            "Set an OSD's override weight. Values below 1 move some of its PGs to other OSDs.",
            Osd,
            Value("weight", "Override weight, from 0 (out) to 1.", ParseDecimal),
            BelowMinSize,
            (cli, osd, weight, force) => cli.ShowAsync(cli.Admin.Osds.ReweightAsync(osd, weight, force, cli.Token))
        );

    private static Command DefinePrimaryAffinity() =>
        Define(
            "primary-affinity",
            "Set how likely an OSD is to be chosen as primary.",
            Osd,
            Value("affinity", "Primary affinity, from 0 (avoid using the OSD as primary) to 1.", ParseDecimal),
            (cli, osd, affinity) => cli.ShowAsync(cli.Admin.Osds.SetPrimaryAffinityAsync(osd, affinity, cli.Token))
        );

    private static Command DefineLost() =>
        Define(
            "lost",
            "Mark an OSD as permanently lost, so that PGs stop waiting for data that may exist only on that OSD.",
            Osd,
            Confirm("Confirm that writes stored only on this OSD may be permanently lost."),
            (cli, osd, confirm) => cli.ShowAsync(cli.Admin.Osds.MarkLostAsync(osd, confirm, cli.Token))
        );

    private static Command DefineNew() =>
        Define(
            "new",
            "Allocate an OSD ID. Repeating the command with the same UUID returns the same ID.",
            Value("uuid", "UUID of the OSD's store. Default: a new random UUID.", ParseUuid).Optional(),
            Value<int?>("--osd-id", "OSD ID to use. Default: the lowest free ID."),
            CreateOsdAsync
        );

    private static Guid ParseUuid(string text)
    {
        if (!Guid.TryParse(text, out Guid uuid))
        {
            throw Invalid("store ID", text, "a UUID");
        }

        return uuid;
    }

    private static async Task CreateOsdAsync(Invocation cli, Guid uuid, int? id)
    {
        if (uuid == Guid.Empty)
        {
            uuid = Guid.NewGuid();
        }

        NewOsd created = await cli.Admin.Osds.CreateAsync(uuid, id, cli.Token);
        await cli.Show(created, _ => [$"{created.Osd} {created.Uuid}"]);
    }

    private static Command DefineDestroy() =>
        Define(
            "destroy",
            "Mark an OSD as destroyed. "
                + "Its data is discarded, but its ID and CRUSH location are kept for a replacement.",
            Osd,
            Confirm("Confirm that the OSD's data may be permanently discarded."),
            (cli, osd, confirm) => cli.ShowAsync(cli.Admin.Osds.DestroyAsync(osd, confirm, cli.Token))
        );

    private static Command DefineRemove() =>
        Define(
            "rm",
            "Remove OSDs from the OSD map and the CRUSH map. The OSDs must be down. "
                + "If a bucket is specified, it is removed as well.",
            OsdSelection,
            Confirm("Proceed even if the OSDs may hold the only copy of some objects."),
            RemoveAsync
        );

    private static async Task RemoveAsync(Invocation cli, string[] osds, bool confirm)
    {
        await foreach (CommandOutcome removed in cli.Admin.Osds.RemoveAsync(osds, confirm, cli.Token))
        {
            await cli.ShowAsync(Task.FromResult(removed));
        }
    }

    private static Command DefineSet() =>
        Define("set", "Set cluster-wide flags.", Texts("flag", string.Join(", ", OsdManager.FlagNames)), (cli, flags) =>
            cli.ShowAsync(cli.Admin.Osds.ChangeFlagsAsync(flags, [], cli.Token))
        );

    private static Command DefineUnset() =>
        Define(
            "unset",
            "Unset cluster-wide flags.",
            Texts("flag", string.Join(", ", OsdManager.FlagNames)),
            (cli, flags) => cli.ShowAsync(cli.Admin.Osds.ChangeFlagsAsync([], flags, cli.Token))
        );

    private static Command DefineGroupFlag(string name, string description, bool isSet) =>
        Define(
            name,
            description,
            Text("noout", "Flag name. Only noout can be set per OSD.").OneOf("noout"),
            OsdSelection,
            (cli, _, osds) => cli.ShowAsync(cli.Admin.Osds.SetNoOutAsync(osds, isSet, cli.Token))
        );

    private static Command DefineSetRatios() =>
        Define(
            "set-ratios",
            "Set the nearfull, backfillfull and full ratios.",
            Value<double?>("--nearfull", "Fraction of an OSD's capacity above which a health warning is raised."),
            Value<double?>(
                "--backfillfull",
                "Fraction of an OSD's capacity above which the OSD no longer accepts backfill."
            ),
            Value<double?>("--full", "Fraction of an OSD's capacity above which client writes to the OSD are refused."),
            (cli, near, backfill, full) =>
                cli.ShowAsync(cli.Admin.Osds.SetFullRatiosAsync(near, backfill, full, cli.Token))
        );

    private static Command DefineBlocklistGroup() =>
        Group(
            "blocklist",
            "Manage the blocklist. OSDs reject all requests from blocklisted clients.",
            DefineBlocklistAdd(),
            DefineBlocklistRemove(),
            DefineBlocklistList()
        );

    private static Command DefineBlocklistAdd() =>
        Define(
            "add",
            "Add a client to the blocklist. When the command succeeds, "
                + "all running OSDs reject further operations from the client, including queued ones. An OSD "
                + "that can reach other OSDs but no monitor may continue to serve the client until it is marked down; "
                + "in that case, the command fails and reports that OSD.",
            Client,
            Duration("--ttl", "Duration of the blocklist entry. Default: 1h.", "1h"),
            Confirm("Proceed even if the client has volumes open. Its I/O to them fails."),
            (cli, client, ttl, confirm) =>
                cli.ShowAsync(cli.Admin.Osds.AddToBlocklistAsync(client, ttl, confirm, cli.Token))
        );

    private static Command DefineBlocklistRemove() =>
        Define("rm", "Remove a client from the blocklist.", Client, (cli, client) =>
            cli.ShowAsync(cli.Admin.Osds.RemoveFromBlocklistAsync(client, cli.Token))
        );

    private static Command DefineBlocklistList() =>
        Define("ls", "List blocklisted clients and when their entries expire.", ListBlocklistAsync);

    private static async Task ListBlocklistAsync(Invocation cli)
    {
        IReadOnlyDictionary<string, DateTimeOffset> blocklist = await cli.Admin.Osds.GetBlocklistAsync(cli.Token);
        IReadOnlyDictionary<string, string> expirations = blocklist.ToDictionary(
            static entry => entry.Key,
            static entry => FormatTimestamp(entry.Value.ToUnixTimeMilliseconds())
        );
        await cli.Show(expirations, static all => all.Select(static entry => $"{entry.Key} until {entry.Value}"));
    }

    private static object?[] GetUsageCells(OsdUsage osd, double averageUtilization)
    {
        double utilization = GetUtilization(osd.UsedBytes, osd.CapacityBytes);
        double relativeToAverage = averageUtilization > 0 ? utilization / averageUtilization : 0;
        string full = osd.Full ? ", full" : "";
        return
        [
            osd.Id,
            $"{osd.CrushWeight:0.00000}",
            $"{osd.Reweight:0.00000}",
            FormatBytes(osd.CapacityBytes),
            FormatBytes(osd.UsedBytes),
            FormatBytes(osd.StoredBytes),
            FormatBytes(osd.AvailableBytes),
            $"{100 * utilization:0.00}",
            $"{relativeToAverage:0.00}",
            osd.Pgs,
            Invocation.GetName(osd.Status) + full,
        ];
    }

    private static double GetUtilization(ulong used, ulong capacity) => capacity > 0 ? (double)used / capacity : 0;

    private static IEnumerable<string> FormatTree(IReadOnlyList<OsdTreeRow> rows) =>
        TextTable.Format(">ID|CLASS|>WEIGHT|TYPE NAME|STATUS|>REWEIGHT|>PRI-AFF", rows, GetTreeCells);

    private static object?[] GetTreeCells(OsdTreeRow row)
    {
        // A table prints an empty cell as '-'. Cells that do not apply to a bucket contain a space, so they stay blank.
        // The alignment of 1 has the same effect on the last two cells.
        const string Blank = " ";

        bool isOsd = row.Id >= 0;
        string missingClass = isOsd ? "" : Blank;
        return
        [
            row.Id,
            row.Class ?? missingClass,
            $"{row.Weight:0.00000}",
            CrushFileCommands.FormatTreeItem(row.Id, row.Type, row.Name, row.Depth),
            row.Status is null ? Blank : Invocation.GetName(row.Status.Value),
            $"{row.Reweight, 1:0.00000}",
            $"{row.PrimaryAffinity, 1:0.00000}",
        ];
    }

    private static IEnumerable<string> FormatLatencies(OsdLatencyReport report)
    {
        const string Header =
            ">ID|CLASS|>COMMIT|>READ|>COMMIT/2MIN|>READ/2MIN|>HEARTBEAT|>READ ERRORS|VERSION|STATUS|DISK I/O";
        return TextTable.Format(Header, report.Osds, static osd =>
            [
                osd.Id,
                osd.DeviceClass,
                FormatLatency(osd.CommitLatencyMs),
                FormatLatency(osd.ReadLatencyMs),
                FormatLatency(osd.SustainedCommitLatencyMs),
                FormatLatency(osd.SustainedReadLatencyMs),
                FormatLatency(osd.SlowestHeartbeatMs),
                osd.ReadErrors,
                osd.Version,
                Invocation.GetName(osd.Status),
                osd.DiskIo,
            ]
        );
    }

    private static string FormatLatency(double ms) => ms > 0 ? $"{ms:0.0}ms" : "";

    private static IEnumerable<string> FormatMap(OsdMapInfo map)
    {
        string flags = map.Flags.Length > 0 ? map.Flags : "-";
        return
        [
            $"epoch {map.Epoch}",
            $"fsid {map.Fsid}",
            $"modified {FormatTimestamp(map.ModifiedUnixMs)}",
            $"flags {flags}",
            $"full_ratio {map.FullRatio} backfillfull_ratio {map.BackfillfullRatio} nearfull_ratio {map.NearfullRatio}",
            .. map.Pools.Select(PoolCommands.Format),
            .. map.Osds.Select(FormatOsd),
            .. map.PgTemp.Select(static entry => $"pg_temp {entry.Key} [{string.Join(',', entry.Value)}]"),
        ];
    }

    private static string FormatOsd(OsdInfo osd)
    {
        string upOrDown = osd.Up ? "up" : "down";
        string inOrOut = osd.In ? "in" : "out";
        return $"osd.{osd.Id} {upOrDown} {inOrOut} weight {osd.Weight:0.#####} "
            + $"up_from {osd.UpFrom} up_thru {osd.UpThru} down_at {osd.DownAt} {osd.DataAddress} {osd.Uuid}";
    }

    private static IEnumerable<string> FormatOpsInFlight(OsdOps report)
    {
        IEnumerable<string> table = TextTable.Format(">AGE|REQUEST|CLIENT|PG|OBJECT|STEPS|STATE", report.Ops, GetCells);
        int slowCount = report.Ops.Count(static op => op.Slow);
        double complaintSeconds = report.ComplaintMs / 1000.0;
        return [.. table, $"{report.Ops.Count} ops, {slowCount} slow (older than {complaintSeconds:0.###} s)"];
    }

    private static object?[] GetCells(InFlightOp op)
    {
        string state = op.Slow ? $"{op.State} (slow)" : op.State;
        return [FormatAsSeconds(op.AgeMs), op.Request, op.Client, op.Pgid, op.Object, op.Steps, state];
    }

    private static IEnumerable<string> FormatHistoricOps(HistoricOps report)
    {
        const string Header = "ARRIVED|>DURATION|>QUEUED|CLIENT|PG|OBJECT|STEPS|OUTCOME";

        IEnumerable<string> table = TextTable.Format(Header, report.Ops, GetCells);
        string summary =
            $"{report.Ops.Count} ops that took at least {FormatAsSeconds(report.ThresholdMs)} "
            + "(the most recent, and the slowest since the OSD started)";
        return [.. table, summary];
    }

    private static object?[] GetCells(HistoricOp op) =>
        [
            FormatTimestamp(op.ArrivedUnixMs),
            FormatAsSeconds(op.TookMs),
            FormatAsSeconds(op.QueuedMs),
            op.Client,
            op.Pgid,
            op.Object,
            op.Steps,
            op.Outcome,
        ];

    private static string FormatAsSeconds(ulong ms) => $"{ms / 1000.0:0.000}s";
}

internal sealed record OsdStatView(uint Epoch, int NumOsds, int NumUpOsds, int NumInOsds);
