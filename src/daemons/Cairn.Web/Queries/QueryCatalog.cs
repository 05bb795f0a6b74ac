using Cairn.Admin.Config;
using Cairn.Admin.Hosts;
using Cairn.Admin.Osds;
using Cairn.Admin.Pools;
using Cairn.Admin.S3;
using Cairn.Admin.Status;
using Cairn.Admin.Volumes;
using Cairn.Backups;
using Cairn.Volumes;
using Cairn.Web.Api;

namespace Cairn.Web.Queries;

/// <param name="Admin">The connection. It acts for the user, unless the answer is shared.</param>
/// <param name="Values">The values of the query's parameters. An absent one is empty.</param>
internal sealed record QueryContext(
    CairnAdmin Admin,
    ClusterSampler Sampler,
    bool CanReadStatus,
    string[] Values,
    TimeProvider Time,
    CancellationToken Token
);

/// <param name="IsShared">
/// Whether only the monitors' read capability matters, so that all users who have it can share an answer.
/// </param>
internal sealed record ConsoleQuery(
    string Name,
    string Summary,
    string[] Parameters,
    bool IsShared,
    Type Result,
    Func<QueryContext, Task<ResponseBody>> FetchAsync
);

/// <summary>Everything that the console reads. Each query is served at /api/NAME.</summary>
internal static class QueryCatalog
{
    private const int MaxLoadRows = 200;
    private const int MaxLogRecords = 500;

    public static IReadOnlyList<ConsoleQuery> All { get; } =
    [
        Define("overview", "Show the state of the cluster and its causes", GetOverviewAsync),
        Define("history", "Show the load of the last hour, and the capacity forecast", GetHistoryAsync),
        Define("load", "Show the busiest pools, clients, OSDs and volumes", GetLoadAsync),
        Define("topology", "Show the CRUSH tree, with the state and usage of each OSD", GetTopologyAsync),
        Define("disks host", "List the disks of a host", ListDisksAsync, isShared: false),
        Define("pools", "List the pools", ListPoolsAsync),
        Define("pgs", "List the PGs that are not active and clean", ListTroubledPgsAsync),
        Define("operations", "List current and recent operations", static q => q.Admin.Operations.ListAsync(q.Token)),
        Define("clients", "List the clients", static q => q.Admin.Auth.ListClientsAsync(q.Token)),
        Define("options", "List the options", ListOptionsAsync),
        Define("log text type", "Search the cluster log; the type is command, health or osd", SearchLogAsync),
        Define("volumes", "List the volumes", ListVolumesAsync),
        Define("volume-usage", "List the space that each volume uses", ListVolumeUsageAsync, isShared: false),
        Define("volume-space path", "Show the space of a volume and its snapshots", GetSpaceAsync, isShared: false),
        Define("volume path", "Show a volume with its users and snapshots", GetVolumeAsync),
        Define("trash", "List the volumes in the trash", ListTrashAsync),
        Define("backups", "List the backup targets and policies, and their status", GetBackupsAsync, isShared: false),
        Define("backup-list target volume", "List a volume's backups in a target", ListBackupsAsync, isShared: false),
        Define("s3", "List the S3 users and buckets", GetS3OverviewAsync, isShared: false),
        Define("s3-rights", "List the S3 policies, groups, roles and keys", GetS3RightsAsync, isShared: false),
        Define("s3-identity name", "Show the rights of a user, a group or a role", GetS3IdentityAsync, isShared: false),
        Define("bucket name", "Show a bucket with its ACL and documents", GetBucketAsync, isShared: false),
        Define("objects bucket prefix after", "List a page of a bucket's objects", ListObjectsAsync, isShared: false),
    ];

    /// <summary>
    /// Parses a path, which must name a snapshot if and only if <paramref name="hasSnapshot"/> is set.
    /// </summary>
    public static VolumePath ParsePath(string text, bool hasSnapshot = false)
    {
        VolumePath? path = VolumePath.Parse(text);
        bool namesSnapshot = path?.Snapshot is not null;
        if (path is null || namesSnapshot != hasSnapshot)
        {
            string expected = hasSnapshot ? "POOL/NAME@SNAPSHOT" : "POOL/NAME";
            throw new AdminException(ErrorCode.InvalidName, $"invalid name '{text}': expected {expected}");
        }

        return path;
    }

    /// <param name="signature">The name, followed by the names of the parameters.</param>
    private static ConsoleQuery Define<T>(
        string signature,
        string summary,
        Func<QueryContext, Task<T>> fetch,
        bool isShared = true
    )
    {
        string[] words = signature.Split(' ');
        return new ConsoleQuery(Name: words[0], summary, Parameters: words[1..], isShared, typeof(T), FetchAsync);

        async Task<ResponseBody> FetchAsync(QueryContext context)
        {
            T result = await fetch(context);
            return ResponseBody.From(result);
        }
    }

    private static async Task<Overview> GetOverviewAsync(QueryContext context)
    {
        ClusterStatus status = await context.Admin.Cluster.GetStatusAsync(context.Token);
        ClusterHealth health = await context.Admin.Cluster.GetHealthAsync(detail: true, context.Token);
        return Overview.From(status, health);
    }

    private static Task<ClusterHistory> GetHistoryAsync(QueryContext context)
    {
        // The history is in the console's memory, so no daemon checks the user's capabilities.
        if (!context.CanReadStatus)
        {
            throw new AdminException(ErrorCode.PermissionDenied, "this requires 'allow r'");
        }

        return Task.FromResult(context.Sampler.History);
    }

    private static Task<ClusterLoad> GetLoadAsync(QueryContext context) =>
        context.Admin.Cluster.GetLoadAsync(MaxLoadRows, context.Token);

    private static async Task<IReadOnlyList<TopologyRow>> GetTopologyAsync(QueryContext context)
    {
        OsdUsageReport report = await context.Admin.Osds.GetUsageAsync(context.Token);
        Dictionary<int, OsdUsage> usageById = report.Osds.ToDictionary(static osd => osd.Id);
        IReadOnlyList<OsdTreeRow> tree = await context.Admin.Osds.GetTreeAsync(context.Token);

        List<TopologyRow> rows = [];
        foreach (OsdTreeRow item in tree)
        {
            OsdUsage? usage = usageById.GetValueOrDefault(item.Id);
            bool inMaintenance = usage?.InMaintenance ?? false;
            rows.Add(new TopologyRow(item, usage, inMaintenance, usage?.ReadErrors ?? 0, usage?.CommitLatencyMs ?? 0));
        }

        return rows;
    }

    private static Task<DiskListing> ListDisksAsync(QueryContext context) =>
        context.Admin.Hosts.ListDisksAsync(context.Values, context.Token);

    private static async Task<IReadOnlyList<PoolRow>> ListPoolsAsync(QueryContext context)
    {
        SpaceUsage space = await context.Admin.Cluster.GetSpaceUsageAsync(context.Token);
        Dictionary<long, PoolUsage> usageById = space.Pools.ToDictionary(static usage => usage.Id);
        IReadOnlyList<PoolInfo> pools = await context.Admin.Pools.ListAsync(context.Token);
        return [.. pools.Select(pool => new PoolRow(pool, usageById.GetValueOrDefault(pool.Id)))];
    }

    private static Task<TroubledPgs> ListTroubledPgsAsync(QueryContext context) =>
        TroubledPgs.FetchAsync(context.Admin, context.Token);

    private static async Task<OptionOverview> ListOptionsAsync(QueryContext context)
    {
        IReadOnlyList<CentralOption> central = await context.Admin.Config.ListAsync(cancellationToken: context.Token);
        return new OptionOverview(central, ConfigAdmin.Describe());
    }

    private static async Task<IReadOnlyList<LogRecord>> SearchLogAsync(QueryContext context)
    {
        string text = context.Values[0];
        LogRecordType type = context.Values[1] switch
        {
            "" => LogRecordType.Any,
            "command" => LogRecordType.Command,
            "health" => LogRecordType.Health,
            "osd" => LogRecordType.Osd,
            _ => throw new FormatException("the type must be command, health or osd"),
        };

        LogFilter filter = new(text, Type: type, Last: MaxLogRecords);
        IAsyncEnumerable<LogRecord> records = context.Admin.Cluster.ReadLogAsync(filter, follow: false, context.Token);
        return await records.Reverse().ToListAsync(context.Token);
    }

    private static async Task<IReadOnlyList<VolumeRow>> ListVolumesAsync(QueryContext context)
    {
        IReadOnlyList<VolumeReport> reports = await context.Admin.Volumes.ListAsync(pool: null, context.Token);

        List<VolumeRow> rows = [];
        foreach (VolumeReport report in reports)
        {
            VolumeInfo volume = report.Volume;
            string state = report.GetState(context.Time.GetUtcNow());
            string[] hosts = [.. volume.Users.Select(static user => user.Host).Distinct()];
            rows.Add(new VolumeRow($"{volume}", volume.Size, state, Severities.OfVolume(report), hosts));
        }

        return rows;
    }

    /// <summary>Lists the used space. This needs every PG, so it is not part of the listing of the volumes.</summary>
    private static async Task<IReadOnlyList<VolumeUsageRow>> ListVolumeUsageAsync(QueryContext context)
    {
        IReadOnlyList<VolumeReport> reports = await context.Admin.Volumes.ListWithUsageAsync(pool: null, context.Token);
        return [.. reports.Select(static report => new VolumeUsageRow($"{report.Volume}", report.UsedBytes))];
    }

    /// <summary>
    /// Gets the space that a volume and its snapshots use. The console itself has no access to the OSDs, so this is not
    /// part of the shared description of the volume.
    /// </summary>
    private static async Task<VolumeSpaceDetail> GetSpaceAsync(QueryContext context)
    {
        VolumePath path = ParsePath(context.Values[0]);
        VolumeReport report = await context.Admin.Volumes.GetAsync(path, countSpace: true, context.Token);
        IEnumerable<SnapshotSpaceRow> snapshots = report.Snapshots!.Select(static entry => new SnapshotSpaceRow(
            entry.Snapshot.Label,
            entry.UsedBytes
        ));
        return new VolumeSpaceDetail(report.UsedBytes, [.. snapshots]);
    }

    /// <summary>
    /// Describes the volume whose path is the query's parameter, with its users, schedule and snapshots.
    /// </summary>
    private static async Task<VolumeDetail> GetVolumeAsync(QueryContext context)
    {
        VolumePath path = ParsePath(context.Values[0]);
        VolumeReport report = await context.Admin.Volumes.GetAsync(path, countSpace: false, context.Token);

        VolumeInfo volume = report.Volume;
        string state = report.GetState(context.Time.GetUtcNow());

        // The schedule and the snapshots are null only in the reports of a listing.
        string[] schedule = [.. report.Schedule!.Select(static rule => $"{rule}")];
        SnapshotRow[] snapshots = [.. report.Snapshots!.Select(static entry => ToRow(entry.Snapshot))];
        return new VolumeDetail(
            $"{volume}",
            volume.Size,
            volume.Created,
            state,
            Severities.OfVolume(report),
            volume.Origin,
            volume.Limits,
            volume.Labels,
            volume.Users,
            schedule,
            snapshots
        );
    }

    private static SnapshotRow ToRow(VolumeSnapshot snapshot) =>
        new(snapshot.Label, snapshot.Created, snapshot.Volume.Size, snapshot.IsScheduled, snapshot.Clones);

    /// <summary>
    /// Lists the volumes that can be restored from the trash of each pool that the caller can access.
    /// </summary>
    private static async Task<IReadOnlyList<TrashRow>> ListTrashAsync(QueryContext context)
    {
        IReadOnlyList<PoolInfo> pools = await context.Admin.Pools.ListAsync(context.Token);

        List<TrashRow> rows = [];
        foreach (PoolInfo pool in pools)
        {
            try
            {
                rows.AddRange(await ListPoolTrashAsync(context, pool));
            }
            catch (Client.CairnException e) when (e.Status == Client.CairnStatus.PermissionDenied)
            {
                // The user has no access to this pool.
            }
        }

        return rows;
    }

    private static async Task<List<TrashRow>> ListPoolTrashAsync(QueryContext context, PoolInfo pool)
    {
        VolumePool volumePool = await context.Admin.Volumes.OpenPoolAsync(pool.Id, context.Token);
        IReadOnlyList<TrashedVolume> trash = await volumePool.Trash.ListAsync(context.Token);

        List<TrashRow> rows = [];
        foreach (TrashedVolume entry in trash.Where(static t => !t.IsBeingDeleted))
        {
            VolumeInfo volume = entry.Volume;
            rows.Add(new TrashRow($"{volume}", $"{pool.Name}/{volume.Id}", volume.Size, entry.Removed));
        }

        return rows;
    }

    private static async Task<BackupOverview> GetBackupsAsync(QueryContext context)
    {
        BackupCatalog catalog = await context.Admin.Backups.OpenAsync(create: false, context.Token);
        IReadOnlyList<BackupTarget> targets = await catalog.ListTargetsAsync(context.Token);
        IReadOnlyList<BackupPolicy> policies = await catalog.ListPoliciesAsync(context.Token);
        IReadOnlyList<BackupStatus> status = await context.Admin.Backups.GetStatusAsync(context.Token);
        return new BackupOverview(targets, policies, status);
    }

    private static async Task<IReadOnlyList<BackupRow>> ListBackupsAsync(QueryContext context)
    {
        string targetName = context.Values[0];
        BackupCatalog catalog = await context.Admin.Backups.OpenAsync(create: false, context.Token);
        using BackupRepository target = await catalog.OpenTargetAsync(targetName, context.Token);

        VolumePath volume = ParsePath(context.Values[1]);
        IAsyncEnumerable<BackupInfo> backups = target.ListAsync($"{volume}", context.Token);
        return await backups.Select(static backup => ToRow(backup)).ToListAsync(context.Token);
    }

    private static BackupRow ToRow(BackupInfo backup) =>
        new(backup.Id, backup.Created, backup.Size, backup.Policy, DescribeState(backup), Severities.OfBackup(backup));

    private static string DescribeState(BackupInfo backup)
    {
        if (backup.Damage != "")
        {
            return $"damaged: {backup.Damage}";
        }

        return backup.IsComplete ? "complete" : "incomplete";
    }

    private static async Task<S3Overview> GetS3OverviewAsync(QueryContext context)
    {
        IReadOnlyList<S3User> users = await context.Admin.S3.ListUsersAsync(context.Token);
        IReadOnlyList<S3BucketInfo> buckets = await context.Admin.S3.ListBucketsAsync(user: null, context.Token);
        return new S3Overview(users, buckets);
    }

    private static Task<S3IdentityOverview> GetS3RightsAsync(QueryContext context) =>
        context.Admin.S3Identities.GetOverviewAsync(context.Token);

    private static Task<S3Identity> GetS3IdentityAsync(QueryContext context) =>
        context.Admin.S3Identities.GetAsync(context.Values[0], context.Token);

    private static Task<S3BucketDetails> GetBucketAsync(QueryContext context) =>
        context.Admin.S3Buckets.GetAsync(context.Values[0], context.Token);

    private static Task<S3ObjectPage> ListObjectsAsync(QueryContext context)
    {
        string bucket = context.Values[0];
        string prefix = context.Values[1];
        string after = context.Values[2];
        return context.Admin.S3.ListObjectsAsync(bucket, prefix, after, context.Token);
    }
}

/// <summary>A CRUSH bucket or an OSD. Parents precede their children.</summary>
internal sealed record TopologyRow(
    OsdTreeRow Item,
    OsdUsage? Usage,
    bool InMaintenance,
    ulong ReadErrors,
    double CommitLatencyMs
);

internal sealed record PoolRow(PoolInfo Pool, PoolUsage? Usage);

internal sealed record OptionOverview(IReadOnlyList<CentralOption> Central, IReadOnlyList<OptionDescription> Known);

internal sealed record VolumeRow(string Path, long Size, string State, Severity Severity, IReadOnlyList<string> OpenOn);

/// <param name="UsedBytes">Null if the OSDs do not know it at the moment.</param>
internal sealed record VolumeUsageRow(string Path, long? UsedBytes);

internal sealed record VolumeSpaceDetail(long? UsedBytes, IReadOnlyList<SnapshotSpaceRow> Snapshots);

internal sealed record SnapshotSpaceRow(string Label, long? UsedBytes);

internal sealed record VolumeDetail(
    string Path,
    long Size,
    DateTimeOffset Created,
    string State,
    Severity Severity,
    string Parent,
    VolumeLimits Limits,
    IReadOnlyDictionary<string, string> Labels,
    IReadOnlyList<VolumeUser> Users,
    IReadOnlyList<string> Schedule,
    IReadOnlyList<SnapshotRow> Snapshots
);

internal sealed record SnapshotRow(string Label, DateTimeOffset Created, long Size, bool IsScheduled, int Clones)
{
    /// <summary>Whether the next backup or mirroring pass needs the snapshot.</summary>
    public bool IsForBackup => VolumeReport.IsBackupSnapshot(Label);
}

/// <param name="Id">POOL/ID, which is unique although the name may not be.</param>
internal sealed record TrashRow(string Path, string Id, long Size, DateTimeOffset Removed);

internal sealed record BackupOverview(
    IReadOnlyList<BackupTarget> Targets,
    IReadOnlyList<BackupPolicy> Policies,
    IReadOnlyList<BackupStatus> Status
);

internal sealed record BackupRow(
    string Id,
    DateTimeOffset? Created,
    long Size,
    string Policy,
    string State,
    Severity Severity
);

internal sealed record S3Overview(IReadOnlyList<S3User> Users, IReadOnlyList<S3BucketInfo> Buckets);
