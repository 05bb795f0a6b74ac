using Cairn.Admin.Pgs;
using Cairn.Admin.Volumes;
using Cairn.Buckets;
using Cairn.Buckets.Losses;
using Cairn.Client;
using Cairn.Common;
using Cairn.Hosting.Wire;
using Cairn.Maps;
using Cairn.Maps.Losses;
using Cairn.Maps.Namespaces;
using Cairn.Maps.Stats;
using Cairn.Maps.Volumes;
using Cairn.Volumes;
using LossKind = Cairn.Maps.Wire.LossKind;

namespace Cairn.Admin.Losses;

/// <summary>Finds what is stored in the PGs and objects that are unavailable or have been given up.</summary>
internal sealed class LossSurvey
{
    private readonly MonitorConnection _monitors;
    private readonly OsdMap _map;
    private readonly LossRecord[] _losses;

    /// <summary>The PGs that have all of their data, but too few OSDs to serve it.</summary>
    private readonly LossRecord[] _blockedPgs;

    private readonly LossScope _blocked;
    private readonly LossScope _unavailable;
    private readonly LossScope _all;

    private LossSurvey(MonitorConnection monitors, OsdMap map, List<LossRecord> pending, List<LossRecord> blockedPgs)
    {
        _monitors = monitors;
        _map = map;
        _losses = [.. map.Losses.Unacknowledged, .. pending];
        _blockedPgs = [.. blockedPgs];
        _blocked = new LossScope(blockedPgs);
        _unavailable = new LossScope(pending);
        _all = new LossScope(_losses);
    }

    public static async Task<LossReport> RunAsync(MonitorConnection monitors, CancellationToken token)
    {
        LossSurvey survey = await CreateAsync(monitors, token);
        return await survey.CreateReportAsync(token);
    }

    /// <summary>Finds a bucket whose index needs a repair, if the pool of the indexes has a loss up to an epoch.</summary>
    /// <returns>Its name, or null if there is none.</returns>
    public static async Task<string?> FindUnrepairedBucketAsync(
        MonitorConnection monitors,
        Epoch through,
        CancellationToken token
    )
    {
        OsdMap map = await monitors.GetMapAsync(token);
        Pool? indexPool = map.FindPool(BucketStore.Name);
        if (!map.Losses.Unacknowledged.Any(loss => loss.Pg.Pool == indexPool?.Id && loss.Epoch <= through))
        {
            return null;
        }

        LossSurvey survey = await CreateAsync(monitors, token);
        if (!survey.IsAvailable(indexPool!.Id))
        {
            throw new AdminException(
                ErrorCode.PgUnavailable,
                $"cannot check whether the bucket indexes need a repair: some PGs of pool '{indexPool.Name}' are "
                    + "unavailable. Nothing was changed; first follow the remedies of 'cairn health detail'"
            );
        }

        BucketLossScanner scanner = await survey.CreateBucketScannerAsync(token);
        return await scanner.FindUnrepairedAsync(token);
    }

    private static async Task<LossSurvey> CreateAsync(MonitorConnection monitors, CancellationToken token)
    {
        // PGs only ever split, so a map that is fetched after the reports has all of their PGs, or lacks their pool.
        List<PgStat> reports = await monitors.GetPgStatsAsync(new(), token);
        OsdMap map = await monitors.GetMapAsync(token);

        List<LossRecord> pending = [];
        List<LossRecord> blockedPgs = [];
        foreach (PgStat report in reports.Where(report => map.Pools.ContainsKey(report.Pool)))
        {
            if (IsOnlyBlocked(report))
            {
                blockedPgs.Add(LossRecord.CreatePending(map, new PgId(report.Pool, report.Seed), LossKind.AllObjects));
                continue;
            }

            LossRecord? loss = await FindPendingLossAsync(monitors, map, report, token);
            if (loss is not null)
            {
                pending.Add(loss);
            }
        }

        return new LossSurvey(monitors, map, pending, blockedPgs);
    }

    /// <summary>Whether a PG has finished peering and has found all of its objects, but is below min_size.</summary>
    private static bool IsOnlyBlocked(PgStat report)
    {
        PgStates states = PgStateNames.Parse(report.State);
        return states.HasFlag(PgStates.Peered) && !states.HasFlag(PgStates.Stale) && report.ObjectsUnfound == 0;
    }

    private static async Task<LossRecord?> FindPendingLossAsync(
        MonitorConnection monitors,
        OsdMap map,
        PgStat report,
        CancellationToken token
    )
    {
        PgId pg = new(report.Pool, report.Seed);
        PgStates states = PgStateNames.Parse(report.State);
        if (!states.HasFlag(PgStates.Active) || states.HasFlag(PgStates.Stale))
        {
            bool hasOutdatedCopy = report.PendingLoss == LossKind.RecentWrites;
            return LossRecord.CreatePending(map, pg, hasOutdatedCopy ? LossKind.RecentWrites : LossKind.AllObjects);
        }

        if (report.ObjectsUnfound == 0)
        {
            return null;
        }

        ListUnfoundReply unfound = await new PgAdmin(monitors).ListUnfoundAsync($"{pg}", token);
        if (unfound.Count == 0)
        {
            return null;
        }

        return LossRecord.CreatePending(map, pg, LossKind.DeletedObjects) with
        {
            Objects = [.. unfound.Objects.Select(static lost => new LostObject(lost.Namespace, lost.Name))],
            HasUnlistedObjects = unfound.Count > unfound.Objects.Count,
        };
    }

    private async Task<LossReport> CreateReportAsync(CancellationToken token)
    {
        Epoch newestLoss = _map.Losses.Unacknowledged.LastOrDefault()?.Epoch ?? _map.Epoch;
        List<ServiceLoss> services = [.. ServiceObject.All.Select(Examine).OfType<ServiceLoss>()];
        LossReport report = new(newestLoss.Value, [.. _losses.Select(Describe)], Volumes: [], services, Buckets: [])
        {
            BlockedPgs = [.. _blockedPgs.Select(static blocked => $"{blocked.Pg}")],
            Suspensions = [.. ServiceObject.DescribeSuspensions(_map)],
        };
        if (_all.IsEmpty)
        {
            return report;
        }

        // A listing would wait for a pool whose catalog is not loaded, and so for the data that is unavailable.
        List<VolumePool> loaded = [];
        foreach (Pool pool in _map.Pools.Values.Where(static pool => pool.Flags.HasFlag(PoolFlags.VolumeCatalog)))
        {
            VolumePool volumes = await new VolumeAdmin(_monitors).OpenPoolAsync(pool.Name, token);
            if (await volumes.IsCatalogLoadedAsync(token))
            {
                loaded.Add(volumes);
                continue;
            }

            services.Add(DescribeLoadingCatalog(pool));
        }

        return report with
        {
            Services = [.. services, .. VolumeCatalogLoss.List(_map).Select(DescribeLostCatalog)],
            Volumes = await FindVolumesAsync(loaded, token),
            Buckets = await FindBucketsAsync(token),
        };
    }

    /// <returns>Null if the object is not affected.</returns>
    private ServiceLoss? Examine(ServiceObject candidate)
    {
        Pool? pool = _map.FindPool(candidate.Service.Pool);
        if (pool is null)
        {
            return null;
        }

        return GetFate(pool.Id, nspace: "", candidate.Name) switch
        {
            ObjectFate.Blocked => Create("blocked", $"{candidate.Title} is intact, but its PG serves no I/O"),
            ObjectFate.Unavailable => Create("unavailable", $"{candidate.Title} is unavailable"),
            ObjectFate.GivenUp when candidate.IsMissing(_map) => Create("given up", candidate.DescribeLoss(_map)),
            ObjectFate.GivenUp => Create("possibly outdated", candidate.DescribeLoss(_map)),
            _ => null,
        };

        ServiceLoss Create(string state, string message) => new(pool.Name, candidate.Name, state, message);
    }

    private ServiceLoss DescribeLoadingCatalog(Pool pool)
    {
        if (_unavailable.Includes(pool.Id, nspace: "", VolumeDirectory.ObjectName))
        {
            string risk = VolumeCatalogLoss.DescribeRisk(pool.Name);
            return new ServiceLoss(pool.Name, VolumeDirectory.ObjectName, "unavailable", risk);
        }

        string message =
            $"the volumes of pool '{pool.Name}' are not listed, because the monitors are still loading them";
        return new ServiceLoss(pool.Name, VolumeDirectory.ObjectName, "blocked", message);
    }

    private ServiceLoss DescribeLostCatalog(LossRecord loss)
    {
        string pool = _map.Pools[loss.Pg.Pool].Name;
        string state = loss.IsRollback ? "possibly outdated" : "given up";
        return new ServiceLoss(pool, VolumeDirectory.ObjectName, state, VolumeCatalogLoss.Describe(_map, loss));
    }

    private PgLoss Describe(LossRecord loss)
    {
        string data = loss.Kind switch
        {
            LossKind.AllObjects => "all objects",
            LossKind.RecentWrites => "latest writes",
            LossKind.DeletedObjects => "objects",
            _ => "latest writes to objects",
        };
        string pool = _map.Pools.GetValueOrDefault(loss.Pg.Pool)?.Name ?? $"{loss.Pg.Pool}";
        DateTimeOffset? accepted = loss.Epoch == Epoch.None ? null : Timestamp.FromUnixMs(loss.UnixMs);
        return new PgLoss(
            $"{loss.Pg}",
            pool,
            data,
            accepted,
            [.. loss.Objects.Select(static lost => new LostObjectInfo(lost.Namespace, lost.Name))],
            loss.IsOfWholePg || loss.HasUnlistedObjects
        );
    }

    /// <summary>Examines the volumes of all pools, because a clone can be in another pool than its parent.</summary>
    private async Task<List<VolumeLoss>> FindVolumesAsync(List<VolumePool> pools, CancellationToken token)
    {
        List<VolumeLoss> affected = [];
        foreach (VolumePool volumes in pools)
        {
            IAsyncEnumerable<VolumeDescription> live = volumes.ListAsync(new VolumeList(), token);
            IAsyncEnumerable<VolumeDescription> trashed = volumes.ListAsync(new VolumeList { Trash = true }, token);
            await foreach (VolumeDescription volume in live.Concat(trashed).Where(static volume => !volume.Purging))
            {
                VolumeLoss? loss = await ExamineAsync(volumes, volume, token);
                if (loss is not null)
                {
                    affected.Add(loss);
                }
            }
        }

        return [.. affected.OrderBy(static loss => loss.Volume, StringComparer.Ordinal)];
    }

    private async Task<VolumeLoss?> ExamineAsync(VolumePool pool, VolumeDescription volume, CancellationToken token)
    {
        // The monitors have marked the volumes of the accepted losses, which leaves out those that were created since.
        LossScope scope = volume.MayHaveLostData ? _all : _unavailable;
        VolumeLossMapper mapper = new(scope, volume.Pool, volume.Record, volume.Ancestors);
        List<LostRange> lost = mapper.ListRanges(snapshot: 0);
        List<ByteRangeInfo> ranges = lost.ConvertAll(static range => new ByteRangeInfo(range.Offset, range.Length));

        // A snapshot can be affected although the volume is not, if the volume has been shrunk or flattened since.
        string nspace = VolumeNamespace.GetName(volume.Record.Id);
        IEnumerable<ulong> snapshots = _map.GetSnapshots(volume.Pool, nspace)
            .All.Select(static snapshot => snapshot.Id);
        HashSet<ulong> affectedSnapshots = [.. snapshots.Where(mapper.IsAffected)];
        if (ranges.Count == 0 && affectedSnapshots.Count == 0 && !volume.MayHaveLostData)
        {
            return null;
        }

        // The snapshots of a volume in the trash cannot be listed by name.
        bool isInTrash = volume.Record.Trash is not null;
        List<string> labels = [];
        if (!isInTrash && affectedSnapshots.Count > 0)
        {
            IReadOnlyList<VolumeSnapshot> all = await pool.Snapshots.ListAsync(volume.Record.Name, token);
            labels.AddRange(all.Where(s => affectedSnapshots.Contains((ulong)s.Id)).Select(static s => s.Label));
        }

        return new VolumeLoss($"{_map.Pools[volume.Pool].Name}/{volume.Record.Name}", isInTrash, ranges, labels);
    }

    private async Task<List<S3BucketLoss>> FindBucketsAsync(CancellationToken token)
    {
        if (_map.FindPool(BucketStore.Name) is null)
        {
            return [];
        }

        BucketLossScanner scanner = await CreateBucketScannerAsync(token);
        List<BucketLoss> buckets = await scanner.ScanAsync(token);
        return buckets.ConvertAll(S3BucketLoss.From);
    }

    private async Task<BucketLossScanner> CreateBucketScannerAsync(CancellationToken token)
    {
        // The client's map determines which shards need a repair, and which pieces must be read.
        CairnClient client = await _monitors.GetClientAsync(token);
        await client.RefreshMapAsync(token);

        BucketStore store = new(client, await client.OpenPoolAsync(BucketStore.Name, token), new BucketOptions());
        return new BucketLossScanner(store, new LossOracle(GetFate, _all.HasLossIn, IsAvailable));
    }

    private bool IsAvailable(long pool) => !_unavailable.HasLossIn(pool) && !_blocked.HasLossIn(pool);

    private ObjectFate GetFate(long pool, string nspace, string name)
    {
        bool isBlocked = _blocked.Includes(pool, nspace, name);
        if (!_all.Includes(pool, nspace, name))
        {
            return isBlocked ? ObjectFate.Blocked : ObjectFate.Unaffected;
        }

        // Only a read shows whether an object that was given up has been written again.
        if (isBlocked)
        {
            return ObjectFate.Unavailable;
        }

        return _unavailable.Includes(pool, nspace, name) ? ObjectFate.Unavailable : ObjectFate.GivenUp;
    }
}
