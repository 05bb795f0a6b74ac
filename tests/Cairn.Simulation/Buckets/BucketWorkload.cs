using Cairn.Buckets;
using Cairn.Buckets.Catalog;
using Cairn.Buckets.Events;
using Cairn.Buckets.Index;
using Cairn.Buckets.Records;
using Cairn.Client;
using Cairn.Common;
using Cairn.Objects.Operations;
using Cairn.Simulation.Checkers;
using Cairn.Simulation.Clients;
using Cairn.Simulation.Cluster;
using Cairn.Simulation.Randomness;
using Cairn.Simulation.Workloads;

namespace Cairn.Simulation.Buckets;

/// <summary>
/// Runs the product's bucket library in gateways that are frozen and killed at any step. Shards hold a few entries and
/// garbage is collected within seconds, so splits, merges and collections race with every request. In the end, all
/// objects are read and everything is removed. <see cref="KeyOperations"/> makes and checks the requests for keys.
/// </summary>
public sealed class BucketWorkload(int gateways, bool isVersioned, bool hasFaults, long meanInterruptionUs)
    : IWorkload,
        IChecker
{
    private const string BucketName = "main";
    private const string SpareBucketName = "spare";
    private const string Owner = KeyOperations.Owner;

    private readonly List<ClientProcess> _processes = [];

    /// <summary>The gateways that have been frozen at some time.</summary>
    private readonly List<ClientProcess> _stalled = [];

    private SimCluster _cluster = null!;
    private SeededRandom _random = null!;
    private BucketOptions _options = null!;
    private KeyOperations? _keys;
    private CatalogOperations _catalog = null!;
    private RevocationRaces _revocations = null!;
    private BucketRecord? _bucket;

    /// <summary>The bucket whose settings thieves try to change.</summary>
    private BucketRecord? _contested;

    /// <summary>Null in the runs whose bucket has no notification rule.</summary>
    private EventHistory? _events;

    /// <summary>
    /// Whether a gateway has failed in a way that can leave objects behind. See <see cref="MayRemainAsync"/>.
    /// </summary>
    private bool _mayLeak;

    private long _untilUs;

    public int Operations => _keys?.Count ?? 0;

    private KeyOperations Keys => _keys!;

    private long NowUs => _cluster.Events.NowUs;

    public void Start(SimCluster simCluster, SeededRandom random, long pool, long untilUs)
    {
        _cluster = simCluster;
        _random = random;
        _untilUs = untilUs;
        _keys = new KeyOperations(simCluster, random, isVersioned);
        _catalog = new CatalogOperations(simCluster, random, _keys);
        _revocations = new RevocationRaces(simCluster, random, _keys);
        _events = random.NextBool(0.5) ? new EventHistory() : null;
        _options = new()
        {
            NewId = () => $"{random.NextULong():x16}{random.NextULong():x16}",
            ShardWeight = (int)random.NextInRange(1_200, 5_000),
            InlineBytes = 16,
            InlineParts = 1,
            SliceEntries = 3,
            PieceBytes = 64,
            FrameBytes = 48,
            LargeBuffers = 0,
            GarbageDelay = TimeSpan.FromSeconds(1),
            PendingTimeout = TimeSpan.FromSeconds(2),
            OnDeferred = ReportIfBug,
        };

        ClientProcess administrator = simCluster.AddClient();
        administrator.Start(() => SetUpAsync(administrator, pool));
    }

    public void Finish(SimCluster simCluster, long pool)
    {
        ClientProcess auditor = simCluster.AddClient();
        auditor.Start(() => AuditAsync(auditor));
    }

    public IEnumerable<Violation> Check(SimCluster simCluster) => _keys?.Check() ?? [];

    /// <summary>
    /// Creates the user and the bucket, and starts the gateways. Some runs without faults also race a merge.
    /// </summary>
    private async Task SetUpAsync(ClientProcess administrator, long pool)
    {
        BucketStore store = await OpenAsync(administrator);
        await store.Catalog.InitializeAsync(default);
        await store.Catalog.ConfigureAsync(settings => settings.DataPool = pool, default);

        var user = new UserRecord { Name = Owner, MaxBuckets = 10 };
        await store.Users.CreateAsync(
            user,
            keyId: "key",
            secret: new string('s', 16),
            seal: static (secret, _) => secret,
            reuseName: false,
            default
        );

        var template = new BucketRecord
        {
            Name = BucketName,
            Owner = Owner,
            Versioning = isVersioned ? Versioning.Enabled : default,
            IsCompressed = _random.NextBool(0.5),
        };
        if (_events is not null)
        {
            template.Notifications.Add(EventHistory.CreateRule());
        }

        _bucket = await store.CreateAsync(template, default);
        _contested = await store.CreateAsync(new() { Name = "contested", Owner = Owner }, default);

        BucketRecord? mergeBucket = null;
        bool skipsMerge = hasFaults || _random.NextBool(0.7);
        if (!skipsMerge)
        {
            mergeBucket = await store.CreateAsync(new() { Name = "merge", Owner = Owner }, default);
        }

        for (int i = 0; i < gateways; i++)
        {
            ClientProcess gateway = StartGateway();
            _processes.Add(gateway);
        }

        ScheduleInterruption();
        if (mergeBucket is not null)
        {
            await RaceMergeAsync(store, mergeBucket);
        }
    }

    /// <summary>Reads and deletes every version, removes the buckets, and checks that the pool is then empty.</summary>
    private async Task AuditAsync(ClientProcess auditor)
    {
        BucketStore store = await OpenAsync(auditor);
        await MaintainAsync(store);
        Bucket bucket = store.Open(_bucket!);
        await Keys.ListAsync(bucket);

        BucketListing versions = await bucket.ListAsync(new(ListingKind.Versions, 10_000), default);
        BucketUsage usage = await bucket.GetUsageAsync(publish: false, default);
        int listed = versions.Items.Count;
        Keys.Expect(usage.Objects == listed, "the counters are exact", $"{usage.Objects} counted, {listed} listed");

        if (_events is not null)
        {
            await AuditEventsAsync(_events, bucket, versions);
        }

        foreach (ListedItem item in versions.Items)
        {
            await ReadAndDeleteAsync(bucket, item.Key, item.Object!.Id);
        }

        await store.RemoveAsync(_bucket!, default);
        await store.RemoveAsync(_contested!, default);
        await RemoveSpareBucketAsync(store);
        await MaintainAsync(store);

        await foreach (ListedObject left in store.Pool.ListAllObjectsAsync())
        {
            bool mayRemain = await MayRemainAsync(store, left);
            Keys.Expect(mayRemain, "everything is collected", $"{left.Name} remains");
        }
    }

    /// <summary>
    /// Delivers and checks all events, and arranges for more, which must not prevent the purge of the bucket.
    /// </summary>
    private async Task AuditEventsAsync(EventHistory events, Bucket bucket, BucketListing versions)
    {
        bool hasMore = true;
        while (hasMore)
        {
            hasMore = await events.DeliverAsync(bucket);
        }

        foreach (Violation violation in Keys.Check(events))
        {
            Keys.Expect(holds: false, violation.Property, violation.Text);
        }

        if (!isVersioned)
        {
            var stored = versions.Items.Select(static item => KeyValuePair.Create(item.Key, item.Object!.Etag));
            Keys.Expect(
                stored.ToHashSet().SetEquals(events.Replay()),
                "the events lead to the final state",
                BucketName
            );
        }

        // The auditor's deletions now cause events, which nobody delivers.
        bucket.DescribeRequest = DescribeRequest;
    }

    private static EventRecord DescribeRequest() => new() { Name = EventNames.Put };

    private Task RunRequestAsync(BucketStore store)
    {
        Bucket bucket = store.Open(_bucket!);
        bucket.DescribeRequest = DescribeRequest;
        return Keys.RunRandomAsync(bucket);
    }

    private async Task ReadAndDeleteAsync(Bucket bucket, string key, string versionId)
    {
        ObjectRecord version = (await bucket.FindAsync(key, versionId, default))!;
        CairnException? error = await Keys.CheckDataAsync(bucket, key, version);
        Keys.Expect(error is null, "live data is never collected", $"{key} {version.Etag}: {error?.Message}");

        await bucket.DeleteAsync(key, versionId, Owner, bypassGovernance: false, null, default);
    }

    /// <summary>Reports a violated invariant in deferred work, whose failures do not reach any request.</summary>
    private void ReportIfBug(string what, Exception failure) =>
        Keys.Expect(failure is not InvariantException, "no invariant is violated", $"cannot {what}: {failure}");

    private async Task<BucketStore> OpenAsync(ClientProcess process)
    {
        PoolContext pool = await process.Client.OpenPoolAsync("sim");
        return new BucketStore(process.Client, pool, _options);
    }

    /// <summary>
    /// Returns whether an object may outlast the removal of all buckets. A gateway that resumes after its work was
    /// collected, and then fails, can leave a piece or an empty index.
    /// </summary>
    private async Task<bool> MayRemainAsync(BucketStore store, ListedObject left)
    {
        if (left.Name is "catalog" or "maintenance")
        {
            return true;
        }

        if (CatalogMirrors.Names.Contains(left.Name))
        {
            return true;
        }

        if (!_mayLeak)
        {
            return false;
        }

        bool isPiece = left.Namespace != "";
        if (isPiece)
        {
            return WasWrittenAfterRemoval(left.Name);
        }

        OmapPage page = await store.Pool.GetOmapRangeAsync(left.Name, "$", 1);
        return page.Entries.Count == 0;
    }

    /// <summary>Whether a write of the piece reached its PG after a request to remove it.</summary>
    private bool WasWrittenAfterRemoval(string piece)
    {
        IEnumerable<ObjectOp> steps = _cluster
            .Requests.Where(request => request.Op.Object?.Name == piece)
            .SelectMany(static request => request.Op.Steps);
        IEnumerable<ObjectOp> sinceRemoval = steps.SkipWhile(static step => step is not RemoveOp);
        return sinceRemoval.Any(static step => step is WriteOp or WriteFullOp);
    }

    private ClientProcess StartGateway()
    {
        ClientProcess process = _cluster.AddClient();
        process.Start(async () =>
        {
            BucketStore store = await OpenAsync(process);
            Repeat(process, maxGapUs: 400_000, () => RunRequestAsync(store));
            Repeat(process, maxGapUs: 800_000, () => RunRequestAsync(store));
            Repeat(process, maxGapUs: 3_000_000, () => RunMaintenanceAsync(store, store.NowMs));
            Repeat(process, maxGapUs: 2_000_000, () => RaceRemovalAsync(store));
            Repeat(process, maxGapUs: 3_000_000, () => _catalog.WriteAsync(store));
            Repeat(process, maxGapUs: 1_000_000, () => _catalog.ReadAsync(process, store));
            Repeat(process, maxGapUs: 10_000_000, () => _revocations.RunAsync(store, _contested!));
            if (_events is not null)
            {
                Repeat(process, maxGapUs: 1_000_000, () => _events.DeliverAsync(store.Open(_bucket!)));
            }
        });
        return process;
    }

    /// <summary>Runs an action in the process at random intervals, until the workload ends.</summary>
    private void Repeat(ClientProcess process, long maxGapUs, Func<Task> run)
    {
        process.Start(async () =>
        {
            while (NowUs < _untilUs)
            {
                await process.DelayAsync(_random.NextInRange(1_000, maxGapUs));
                try
                {
                    await run();
                }
                catch (CairnException e) when (e.IsTransient || e.MayBeApplied)
                {
                    _mayLeak = true;
                    _cluster.Trace($"client.{process.Number}: {e.Message}");
                }
            }
        });
    }

    private void ScheduleInterruption()
    {
        long delayUs = _random.NextInRange(0, 2 * meanInterruptionUs);
        _cluster.Events.Schedule(delayUs, InterruptGateway);
    }

    /// <summary>Kills and replaces a random gateway, or freezes it for a while.</summary>
    private void InterruptGateway()
    {
        int index = _random.NextBelow(gateways);
        ClientProcess process = _processes[index];
        if (NowUs >= _untilUs)
        {
            return;
        }

        ScheduleInterruption();
        if (_random.NextBool(0.6))
        {
            _cluster.Trace($"client.{process.Number}: killed");
            if (_stalled.Contains(process) || hasFaults)
            {
                _mayLeak = true;
            }

            process.Kill();
            _processes[index] = StartGateway();
        }
        else if (!process.IsFrozen)
        {
            _cluster.Trace($"client.{process.Number}: frozen");
            _stalled.Add(process);
            process.Freeze();
            _cluster.Events.Schedule(_random.NextInRange(100_000, 6_000_000), process.Thaw);
        }
    }

    /// <summary>
    /// Removes a second bucket while an object is written to it. Only this process deletes that object.
    /// </summary>
    private async Task RaceRemovalAsync(BucketStore store)
    {
        Task creation = store.CreateAsync(new() { Name = SpareBucketName, Owner = Owner }, default);
        await KeyOperations.TryAsync(creation);
        BucketRecord? spare = await FindSpareBucketAsync(store);
        if (spare is null)
        {
            return;
        }

        string key = $"{Keys.NextValue()}";
        Task<bool> removal = KeyOperations.TryAsync(store.RemoveAsync(spare, default));
        await Task.Delay(TimeSpan.FromMilliseconds(_random.NextBelow(80)), store.Time);

        Task write = PutOneByteAsync(store.Open(spare), key, static () => new ObjectRecord());
        bool isWritten = await KeyOperations.TryAsync(write);
        bool isRemoved = await removal;
        Keys.Expect(!(isWritten && isRemoved), "a bucket with an object is not removed", key);

        if (isWritten)
        {
            Task deletion = DeleteAsync(store.Open(spare), key);
            await KeyOperations.TryAsync(deletion);
        }
    }

    /// <summary>Keeps a shard alternating between no entry and one while maintenance looks for empty shards.</summary>
    private async Task RaceMergeAsync(BucketStore store, BucketRecord mergeBucket)
    {
        const string HeavyKey = "a";
        const string AlternatingKey = "z";

        Bucket bucket = store.Open(mergeBucket);
        ObjectRecord heavy = new() { Etag = new('0', _options.ShardWeight) };
        await PutOneByteAsync(bucket, HeavyKey, () => heavy);
        await PutOneByteAsync(bucket, AlternatingKey, static () => new ObjectRecord());
        await bucket.Index.Map.Editor.SplitAsync("", default);

        Task maintenance = RunMaintenanceAsync(store, store.NowMs);
        while (!maintenance.IsCompleted)
        {
            ObjectRecord? deleted = await DeleteAsync(bucket, AlternatingKey);
            Keys.Expect(deleted is not null, "a merge loses no entry", AlternatingKey);
            await PutOneByteAsync(bucket, AlternatingKey, static () => new ObjectRecord());
        }

        await maintenance;
        await Task.WhenAll(DeleteAsync(bucket, HeavyKey), DeleteAsync(bucket, AlternatingKey));
        await store.RemoveAsync(bucket.Record, default);
    }

    private static async Task RemoveSpareBucketAsync(BucketStore store)
    {
        BucketRecord? spare = await FindSpareBucketAsync(store);
        if (spare is null)
        {
            return;
        }

        BucketListing listing = await store.Open(spare).ListAsync(new(ListingKind.Objects, 1000), default);
        foreach (ListedItem item in listing.Items)
        {
            await DeleteAsync(store.Open(spare), item.Key);
        }

        await store.RemoveAsync(spare, default);
    }

    private static async Task<BucketRecord?> FindSpareBucketAsync(BucketStore store)
    {
        var catalog = await store.Catalog.GetViewAsync();
        return await catalog.FindBucketAsync(SpareBucketName, default);
    }

    private static Task<ObjectRecord> PutOneByteAsync(Bucket bucket, string key, Func<ObjectRecord> describe) =>
        bucket.PutAsync(key, KeyOperations.CreatePayload([1]), describe, check: null, default);

    private static Task<ObjectRecord?> DeleteAsync(Bucket bucket, string key) =>
        bucket.DeleteAsync(key, versionId: null, Owner, bypassGovernance: false, check: null, default);

    private static Task RunMaintenanceAsync(BucketStore store, long nowMs) =>
        new BucketMaintenance(store).RunAsync(nowMs, null, default);

    private static async Task MaintainAsync(BucketStore store)
    {
        // The first pass turns open uploads into garbage.
        for (int pass = 0; pass < 2; pass++)
        {
            await RunMaintenanceAsync(store, store.NowMs + 10_000);
        }
    }
}
