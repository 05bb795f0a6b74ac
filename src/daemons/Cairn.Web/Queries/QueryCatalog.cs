using Cairn.Admin.Config;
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
    public static IReadOnlyList<ConsoleQuery> All { get; } =
    [
        Define("overview", "Show the state of the cluster and its causes", static async q =>
            Overview.From(
                await q.Admin.Cluster.GetStatusAsync(q.Token),
                await q.Admin.Cluster.GetHealthAsync(detail: true, q.Token)
            )
        ),
        Define("history", "Show the load of the last hour, and the capacity forecast", static q =>
            Task.FromResult(
                q.CanReadStatus
                    ? q.Sampler.History
                    : throw new AdminException(ErrorCode.PermissionDenied, "this requires 'allow r'")
            )
        ),
        Define("load", "Show the busiest pools, clients, OSDs and volumes", static q =>
            q.Admin.Cluster.GetLoadAsync(200, q.Token)
        ),
        Define("topology", "Show the CRUSH tree, with the state and usage of each OSD", GetTopologyAsync),
        Define(
            "disks host",
            "List the disks of a host",
            static q => q.Admin.Hosts.ListDisksAsync(q.Values, q.Token),
            isShared: false
        ),
        Define("pools", "List the pools", ListPoolsAsync),
        Define("pgs", "List the PGs that are not active and clean", static q =>
            TroubledPgs.FetchAsync(q.Admin, q.Token)
        ),
        Define("operations", "List the monitors' long operations", static q => q.Admin.Operations.ListAsync(q.Token)),
        Define("clients", "List the clients", static q => q.Admin.Auth.ListClientsAsync(q.Token)),
        Define("options", "List the options", static async q => new OptionOverview(
            await q.Admin.Config.ListAsync(cancellationToken: q.Token),
            ConfigAdmin.Describe()
        )),
        Define("log text type", "Search the cluster log; the type is command, health or osd", SearchLogAsync),
        Define("volumes", "List the volumes", ListVolumesAsync),
        Define("volume path", "Show a volume with its users and snapshots", GetVolumeAsync),
        Define("trash", "List the volumes in the trash", ListTrashAsync),
        Define("backups", "List the backup targets and policies, and their status", GetBackupsAsync, isShared: false),
        Define("backup-list target volume", "List a volume's backups in a target", ListBackupsAsync, isShared: false),
        Define(
            "s3",
            "List the S3 users and buckets",
            static async q => new S3Overview(
                await q.Admin.S3.ListUsersAsync(q.Token),
                await q.Admin.S3.ListBucketsAsync(null, q.Token)
            ),
            isShared: false
        ),
        Define(
            "objects bucket prefix after",
            "List a page of a bucket's objects",
            static q => q.Admin.S3.ListObjectsAsync(q.Values[0], q.Values[1], q.Values[2], q.Token),
            isShared: false
        ),
    ];

    public static ConsoleQuery? Find(string name) => All.FirstOrDefault(query => query.Name == name);

    public static VolumePath ParsePath(string text, bool hasSnapshot = false) =>
        VolumePath.Parse(text) is { } path && hasSnapshot == path.Snapshot is not null
            ? path
            : throw new AdminException(
                ErrorCode.InvalidName,
                $"invalid name '{text}': expected POOL/NAME{(hasSnapshot ? "@SNAPSHOT" : "")}"
            );

    /// <param name="signature">The name, followed by the names of the parameters.</param>
    private static ConsoleQuery Define<T>(
        string signature,
        string summary,
        Func<QueryContext, Task<T>> fetch,
        bool isShared = true
    ) =>
        new(signature.Split(' ')[0], summary, signature.Split(' ')[1..], isShared, typeof(T), async q =>
            ResponseBody.From(await fetch(q))
        );

    private static async Task<IReadOnlyList<TopologyRow>> GetTopologyAsync(QueryContext q)
    {
        Dictionary<int, OsdUsage> usage = (await q.Admin.Osds.GetUsageAsync(q.Token)).Osds.ToDictionary(static osd =>
            osd.Id
        );
        return
        [
            .. from item in await q.Admin.Osds.GetTreeAsync(q.Token)
            let osd = usage.GetValueOrDefault(item.Id)
            select new TopologyRow(
                item,
                osd,
                osd?.InMaintenance ?? false,
                osd?.ReadErrors ?? 0,
                osd?.CommitLatencyMs ?? 0
            ),
        ];
    }

    private static async Task<IReadOnlyList<PoolRow>> ListPoolsAsync(QueryContext q)
    {
        Dictionary<long, PoolUsage> usage = (await q.Admin.Cluster.GetSpaceUsageAsync(q.Token)).Pools.ToDictionary(
            static p => p.Id
        );
        return
        [
            .. (await q.Admin.Pools.ListAsync(q.Token)).Select(pool => new PoolRow(
                pool,
                usage.GetValueOrDefault(pool.Id)
            )),
        ];
    }

    private static async Task<IReadOnlyList<LogRecord>> SearchLogAsync(QueryContext q)
    {
        LogRecordType type = q.Values[1] switch
        {
            "" => LogRecordType.Any,
            "command" => LogRecordType.Command,
            "health" => LogRecordType.Health,
            "osd" => LogRecordType.Osd,
            _ => throw new FormatException("the type must be command, health or osd"),
        };
        return await q
            .Admin.Cluster.ReadLogAsync(new(q.Values[0], Type: type, Last: 500), false, q.Token)
            .Reverse()
            .ToListAsync(q.Token);
    }

    private static async Task<IReadOnlyList<VolumeRow>> ListVolumesAsync(QueryContext q) =>
        [
            .. (await q.Admin.Volumes.ListAsync(null, q.Token)).Select(report => new VolumeRow(
                $"{report.Volume}",
                report.Volume.Size,
                report.GetState(q.Time.GetUtcNow()),
                [.. report.Volume.Users.Select(static user => user.Host).Distinct()]
            )),
        ];

    private static async Task<VolumeDetail> GetVolumeAsync(QueryContext q)
    {
        VolumeReport report = await q.Admin.Volumes.GetAsync(ParsePath(q.Values[0]), countSpace: false, q.Token);
        VolumeInfo v = report.Volume;
        return new(
            $"{v}",
            v.Size,
            v.Created,
            report.GetState(q.Time.GetUtcNow()),
            v.Origin,
            v.Limits,
            v.Labels,
            v.Users,
            [.. report.Schedule!.Select(static rule => $"{rule}")],
            [
                .. report
                    .Snapshots!.Select(static s => s.Snapshot)
                    .Select(static s => new SnapshotRow(s.Label, s.Created, s.Volume.Size, s.IsScheduled, s.Clones)),
            ]
        );
    }

    private static async Task<IReadOnlyList<TrashRow>> ListTrashAsync(QueryContext q)
    {
        List<TrashRow> rows = [];
        foreach (PoolInfo pool in await q.Admin.Pools.ListAsync(q.Token))
        {
            try
            {
                rows.AddRange(
                    from t in await (await q.Admin.Volumes.OpenPoolAsync(pool.Id, q.Token)).Trash.ListAsync(q.Token)
                    where !t.IsBeingDeleted
                    select new TrashRow($"{t.Volume}", $"{pool.Name}/{t.Volume.Id}", t.Volume.Size, t.Removed)
                );
            }
            catch (Client.CairnException e) when (e.Status == Client.CairnStatus.PermissionDenied)
            {
                // The user has no access to this pool.
            }
        }

        return rows;
    }

    private static async Task<BackupOverview> GetBackupsAsync(QueryContext q)
    {
        BackupCatalog catalog = await q.Admin.Backups.OpenAsync(create: false, q.Token);
        return new(
            await catalog.ListTargetsAsync(q.Token),
            await catalog.ListPoliciesAsync(q.Token),
            await q.Admin.Backups.GetStatusAsync(q.Token)
        );
    }

    private static async Task<IReadOnlyList<BackupRow>> ListBackupsAsync(QueryContext q)
    {
        using BackupRepository target = await (await q.Admin.Backups.OpenAsync(create: false, q.Token)).OpenTargetAsync(
            q.Values[0],
            q.Token
        );
        return await target
            .ListAsync($"{ParsePath(q.Values[1])}", q.Token)
            .Select(static b => new BackupRow(
                b.Id,
                b.Created,
                b.Size,
                b.Policy,
                b.Damage != "" ? $"damaged: {b.Damage}"
                    : b.IsComplete ? "complete"
                    : "incomplete"
            ))
            .ToListAsync(q.Token);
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

internal sealed record VolumeRow(string Path, long Size, string State, IReadOnlyList<string> OpenOn);

internal sealed record VolumeDetail(
    string Path,
    long Size,
    DateTimeOffset Created,
    string State,
    string Parent,
    VolumeLimits Limits,
    IReadOnlyDictionary<string, string> Labels,
    IReadOnlyList<VolumeUser> Users,
    IReadOnlyList<string> Schedule,
    IReadOnlyList<SnapshotRow> Snapshots
);

internal sealed record SnapshotRow(string Label, DateTimeOffset Created, long Size, bool IsScheduled, int Clones);

/// <param name="Id">POOL/ID, which is unique although the name may not be.</param>
internal sealed record TrashRow(string Path, string Id, long Size, DateTimeOffset Removed);

internal sealed record BackupOverview(
    IReadOnlyList<BackupTarget> Targets,
    IReadOnlyList<BackupPolicy> Policies,
    IReadOnlyList<BackupStatus> Status
);

internal sealed record BackupRow(string Id, DateTimeOffset? Created, long Size, string Policy, string State);

internal sealed record S3Overview(IReadOnlyList<S3User> Users, IReadOnlyList<S3BucketInfo> Buckets);
