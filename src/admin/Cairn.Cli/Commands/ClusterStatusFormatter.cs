using System.Globalization;
using Cairn.Admin.Status;
using Cairn.Common;

namespace Cairn.Cli.Commands;

/// <summary>Formats the results of `cairn status`, `health`, `versions`, `df` and `top` as text.</summary>
internal static class ClusterStatusFormatter
{
    /// <summary>The rate of client operations per second below which the status omits client I/O.</summary>
    private const double MinClientOpsPerSecond = 0.5;

    private const string IoColumns = "|>READS/S|>READ|>READ LAT|>WRITES/S|>WRITE|>WRITE LAT";

    public static IEnumerable<string> FormatStatus(ClusterStatus status) =>
        [
            .. FormatClusterSection(status),
            .. FormatServicesSection(status),
            .. FormatDataSection(status.Data),
            .. FormatIoSection(status.Io, status.Recovery),
        ];

    /// <summary>Formats the health status and the summaries of the checks that are not muted, as one line.</summary>
    public static IEnumerable<string> FormatHealth(ClusterHealth health)
    {
        string summaries = string.Join("; ", GetUnmutedSummaries(health));
        string line = $"{Invocation.GetName(health.Status)} {summaries}".TrimEnd();

        int mutedCount = health.Checks.Count(static check => check.Muted);
        if (mutedCount > 0)
        {
            line += $" ({mutedCount} muted)";
        }

        return [PrintableText.Sanitize(line)];
    }

    public static IEnumerable<string> FormatHealthDetail(ClusterHealth health)
    {
        IReadOnlyDictionary<string, IReadOnlyList<string>> remedies = health.FormatRemedies();
        IEnumerable<string> details = health.Checks.SelectMany(check => FormatCheck(check, remedies[check.Code]));
        return [.. FormatHealth(health), .. details.Select(PrintableText.Sanitize)];
    }

    public static IEnumerable<string> FormatVersions(ClusterVersions versions)
    {
        IEnumerable<VersionGroup> groups = versions.Daemons.GroupBy(
            static daemon => (daemon.Version, daemon.FeatureLevel),
            static (key, daemons) => new VersionGroup(key.Version, key.FeatureLevel, daemons)
        );
        IEnumerable<VersionGroup> highestLevelFirst = groups
            .OrderByDescending(static group => group.FeatureLevel)
            .ThenBy(static group => group.Version, StringComparer.Ordinal);

        IEnumerable<string> table = TextTable.Format(
            "VERSION|FEATURE LEVEL|DAEMONS",
            highestLevelFirst,
            GetVersionCells
        );
        string levels =
            $"the monitors are at feature level {versions.FeatureLevel}; "
            + $"all OSDs support feature level {versions.OsdFeatureLevel}";
        return [.. table, levels, .. versions.Waiting, .. FormatServiceVersions(versions.Services)];
    }

    public static IEnumerable<string> FormatSpaceUsage(SpaceUsage usage)
    {
        const string Header = "POOL|>ID|>PGS|>OBJECTS|>STORED|>(SNAPSHOTS)|>(METADATA)|>USED|>MAX AVAIL";

        string percentUsed = FormatPercent(usage.UsedBytes, usage.CapacityBytes);
        string total =
            $"{FormatBytes(usage.UsedBytes)} used of {FormatBytes(usage.CapacityBytes)} ({percentUsed}%), "
            + $"{FormatBytes(usage.AvailableBytes)} available";

        IEnumerable<string> table = TextTable.Format(Header, usage.Pools, GetPoolCells);
        IEnumerable<string> warnings = usage.Pools.Where(HasSmallObjects).Select(FormatSmallObjectsWarning);
        return [total, "", .. table, .. warnings];
    }

    public static IEnumerable<string> FormatLoad(ClusterLoad load)
    {
        List<string> lines = [];
        lines.AddRange(TextTable.Format("POOL" + IoColumns, load.Pools, GetLoadCells));
        lines.Add("");

        if (load.Volumes.Count > 0)
        {
            lines.AddRange(TextTable.Format("VOLUME" + IoColumns, load.Volumes, GetLoadCells));
            lines.Add("");
        }

        lines.AddRange(TextTable.Format("CLIENT|HOST|POOL" + IoColumns, load.Clients, GetClientLoadCells));
        lines.Add("");

        lines.AddRange(TextTable.Format("OSD" + IoColumns, load.Osds, GetLoadCells));
        return lines;
    }

    private static IEnumerable<string> FormatServiceVersions(IReadOnlyList<ServiceVersion> services)
    {
        if (services.Count == 0)
        {
            return [];
        }

        var groups = services.GroupBy(static service => (service.Version, service.Kind));
        IEnumerable<string> table = TextTable.Format("VERSION|SERVICE|HOSTS", groups, static group =>
            [group.Key.Version, group.Key.Kind, string.Join(' ', group.Select(static s => s.Host).Distinct())]
        );
        return ["", .. table];
    }

    private static IEnumerable<string> FormatClusterSection(ClusterStatus status)
    {
        yield return "  cluster:";
        yield return $"    id:     {status.Fsid}";
        yield return $"    health: {Invocation.GetName(status.Health.Status)}";

        foreach (string summary in GetUnmutedSummaries(status.Health))
        {
            yield return $"            {summary}";
        }
    }

    private static IEnumerable<string> FormatServicesSection(ClusterStatus status)
    {
        OsdCounts osds = status.Osds;
        yield return "\n  services:";
        yield return $"    mon: {MonitorCommands.Summarize(status.Monitors)}";
        yield return $"    osd: {osds.Total} osds: {osds.Up} up, {osds.In} in; epoch e{osds.Epoch}";

        if (osds.Flags.Count > 0)
        {
            yield return $"         flags {string.Join(',', osds.Flags)}";
        }

        foreach (ServiceCount service in status.Services)
        {
            string down = service.Down > 0 ? $", {service.Down} down" : "";
            yield return $"    {$"{service.Kind}:", -4} {service.Running} running{down}";
        }
    }

    private static IEnumerable<string> FormatDataSection(DataSummary data)
    {
        string used = FormatBytes(data.UsedBytes);
        string available = FormatBytes(data.AvailableBytes);
        string capacity = FormatBytes(data.CapacityBytes);

        yield return "\n  data:";
        yield return $"    pools:   {data.Pools} pools, {data.Pgs} pgs";
        yield return $"    objects: {FormatCount(data.Objects)} objects, {FormatBytes(data.Bytes)}";
        yield return $"    usage:   {used} used, {available} / {capacity} avail";

        // Only the first line has the label, and the others are indented to match.
        string label = "    pgs:     ";
        foreach (string line in FormatPgs(data))
        {
            yield return label + line;
            label = "             ";
        }
    }

    /// <summary>
    /// Formats the counts of unhealthy objects, if there are any, and then the number of PGs in each state.
    /// </summary>
    private static IEnumerable<string> FormatPgs(DataSummary data)
    {
        if (data.ObjectsDegraded > 0)
        {
            yield return FormatShare(data.ObjectsDegraded, data.ObjectCopies, "degraded");
        }

        if (data.ObjectsMisplaced > 0)
        {
            yield return FormatShare(data.ObjectsMisplaced, data.ObjectCopies, "misplaced");
        }

        if (data.ObjectsUnfound > 0)
        {
            yield return $"{data.ObjectsUnfound}/{data.Objects} objects unfound";
        }

        // The counts are padded to the same width, so that the states line up.
        uint largestCount = data.PgStates.Values.DefaultIfEmpty().Max();
        int width = largestCount.ToString().Length;
        foreach ((string state, uint count) in data.PgStates)
        {
            string paddedCount = count.ToString().PadRight(width);
            yield return $"{paddedCount} {state}";
        }
    }

    private static string FormatShare(ulong count, ulong total, string condition) =>
        $"{count}/{total} objects {condition} ({FormatPercent(count, total)}%)";

    /// <summary>Formats the client and recovery rates. The section is omitted if the cluster is idle.</summary>
    private static IEnumerable<string> FormatIoSection(IoRates io, RecoveryProgress? recovery)
    {
        List<string> lines = [];

        bool areClientsIdle = io.ReadOpsPerSecond + io.WriteOpsPerSecond < MinClientOpsPerSecond;
        if (!areClientsIdle)
        {
            string bytes = $"{FormatBytes(io.ReadBytesPerSecond)}/s rd, {FormatBytes(io.WriteBytesPerSecond)}/s wr";
            string ops = $"{FormatCount(io.ReadOpsPerSecond)} op/s rd, {FormatCount(io.WriteOpsPerSecond)} op/s wr";
            lines.Add($"    client:   {bytes}, {ops}");
        }

        bool isRecoveryIdle = io.RecoveredBytesPerSecond + io.RecoveredObjectsPerSecond <= 0;
        if (!isRecoveryIdle)
        {
            string bytes = FormatBytes(io.RecoveredBytesPerSecond);
            string objects = FormatCount(io.RecoveredObjectsPerSecond);
            lines.Add($"    recovery: {bytes}/s, {objects} objects/s");
        }

        if (recovery is not null)
        {
            lines.Add($"    to copy:  {FormatBytes(recovery.BytesLeft)}, {FormatTimeLeft(recovery.SecondsLeft)}");
        }

        return lines.Count == 0 ? [] : ["\n  io:", .. lines];
    }

    private static string FormatTimeLeft(double? seconds)
    {
        if (seconds is null)
        {
            return "time remaining unknown";
        }

        TimeSpan timeLeft = TimeSpan.FromSeconds(Math.Ceiling(seconds.Value));
        return $"about {FormatDuration(timeLeft)}";
    }

    private static IEnumerable<string> GetUnmutedSummaries(ClusterHealth health) =>
        health.Checks.Where(static check => !check.Muted).Select(static check => check.Summary);

    private static IEnumerable<string> FormatCheck(FailedHealthCheck check, IReadOnlyList<string> remedyLines)
    {
        string severity = LogCommands.FormatSeverity(check.Severity);
        string since = check.SinceUnixMs == 0 ? "" : $", since {FormatTimestamp(check.SinceUnixMs)}";
        string muted = check.Muted ? " (muted)" : "";
        yield return $"[{severity}] {check.Code}: {check.Summary}{since}{muted}";

        foreach (string line in check.Detail)
        {
            yield return $"    {line}";
        }

        // Monitors of an older release send no remedies.
        if (remedyLines.Count == 0)
        {
            yield break;
        }

        yield return "    Remedies, safest first:";
        foreach (string line in remedyLines)
        {
            yield return $"      {line}";
        }
    }

    private static object?[] GetVersionCells(VersionGroup group)
    {
        string names = string.Join(' ', group.Daemons.Select(static daemon => daemon.Name));
        bool isUnreachable = group.FeatureLevel == 0;
        return isUnreachable ? ["unreachable", "", names] : [group.Version, group.FeatureLevel, names];
    }

    private static object?[] GetPoolCells(PoolUsage pool) =>
        [
            pool.Name,
            pool.Id,
            pool.Pgs,
            FormatCount(pool.Objects),
            FormatBytes(pool.Bytes),
            FormatBytes(pool.SnapshotBytes),
            FormatBytes(pool.MetadataBytes),
            FormatBytes(pool.UsedBytes),
            FormatBytes(pool.AvailableBytes),
        ];

    /// <summary>Whether the average object of a pool is smaller than a stripe.</summary>
    private static bool HasSmallObjects(PoolUsage pool) =>
        pool.Bytes > 0 && pool.Bytes < pool.Objects * pool.StripeBytes;

    private static string FormatSmallObjectsWarning(PoolUsage pool)
    {
        double overhead = (double)pool.UsedBytes / pool.Bytes;
        string factor = overhead.ToString("0.0", CultureInfo.InvariantCulture);
        return $"pool '{pool.Name}' uses {factor} times what it stores, "
            + $"because its objects are smaller than a stripe ({FormatBytes(pool.StripeBytes)}) on average";
    }

    private static object?[] GetLoadCells(LoadRow row) =>
        [row.Name, .. GetIoCells(row.Reads), .. GetIoCells(row.Writes)];

    private static object?[] GetClientLoadCells(ClientLoadRow row)
    {
        string client = row.Client.Length > 0 ? row.Client : "(others)";
        return [client, row.Host, row.Pool, .. GetIoCells(row.Reads), .. GetIoCells(row.Writes)];
    }

    private static string[] GetIoCells(IoStats io)
    {
        bool hasOperations = io.OpsPerSecond > 0;
        if (!hasOperations)
        {
            return ["", "", ""];
        }

        string ops = FormatCount(Math.Ceiling(io.OpsPerSecond));
        return [ops, $"{FormatBytes(io.BytesPerSecond)}/s", $"{io.LatencyMs:0.00}ms"];
    }

    /// <summary>The daemons that have the same version and feature level.</summary>
    private sealed record VersionGroup(string Version, uint FeatureLevel, IEnumerable<DaemonVersion> Daemons);
}
