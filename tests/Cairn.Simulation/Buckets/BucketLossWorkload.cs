using Cairn.Buckets;
using Cairn.Buckets.Index;
using Cairn.Buckets.Losses;
using Cairn.Buckets.Records;
using Cairn.Client;
using Cairn.Common;
using Cairn.Maps;
using Cairn.Maps.Losses;
using Cairn.Simulation.Checkers;
using Cairn.Simulation.Clients;
using Cairn.Simulation.Cluster;
using Cairn.Simulation.Faults;
using Cairn.Simulation.Randomness;
using Cairn.Simulation.Workloads;

namespace Cairn.Simulation.Buckets;

/// <summary>
/// Runs the product's bucket library while the catalog, the indexes and the data are permanently lost or rolled back.
/// After each loss, the administrator follows the guide: it scans, repairs, and corrects the catalog if that is named.
/// <see cref="LossHistory"/> checks that nothing else has been lost.
/// </summary>
/// <remarks>
/// A lifecycle rule is a document that is named after a prefix, under which every object expires at once. One process
/// keeps adding a rule, removing it, and then storing an object under its prefix, which must stay.
/// </remarks>
public sealed class BucketLossWorkload(PermanentLossFault fault, uint indexPgs, bool isVersioned) : IWorkload, IChecker
{
    private const string MainBucket = "main";
    private const string RuledBucket = "ruled";
    private const string Owner = KeyOperations.Owner;
    private const int Gateways = 2;
    private const long SecondUs = 1_000_000;

    private readonly LossHistory _history = new();
    private readonly List<ClientProcess> _gateways = [];
    private SimCluster _cluster = null!;
    private SeededRandom _random = null!;
    private BucketOptions _options = null!;
    private long _untilUs;
    private int _lastRule;
    private bool _isAudited;

    public int Operations => _history.Count;

    public IReadOnlyList<Violation> Violations =>
        _isAudited ? _history.Violations : [.. _history.Violations, new("the audit ends", "the run has ended before")];

    private long NowUs => _cluster.Events.NowUs;

    public void Prepare(SimCluster simCluster)
    {
        _cluster = simCluster;
        _random = simCluster.Random.Fork();
        _options = new()
        {
            NewId = () => $"{_random.NextULong():x16}{_random.NextULong():x16}",
            ShardWeight = (int)_random.NextInRange(1_200, 5_000),
            InlineBytes = 16,
            InlineParts = _random.Pick([1, 2]),
            SliceEntries = 10,
            PieceBytes = 64,
            FrameBytes = 48,
            LargeBuffers = 0,
            GarbageDelay = TimeSpan.FromSeconds(1),
            PendingTimeout = TimeSpan.FromSeconds(_random.Pick([5, 60])),
            OnDeferred = (what, failure) =>
                _history.Expect(failure is not InvariantException, "no invariant is violated", $"{what}: {failure}"),
        };

        simCluster.Monitor.Submit(SimCommands.CreatePool(BucketStore.Name, indexPgs, size: 2, minSize: 1));
        simCluster.Events.RunUntil(NowUs + SecondUs);

        ClientProcess administrator = simCluster.AddClient();
        administrator.Start(async () => await SetUpAsync(await OpenAsync(administrator)));
        while (administrator.UnfinishedTasks > 0)
        {
            simCluster.Events.RunUntil(NowUs + SecondUs);
        }
    }

    public void Start(SimCluster simCluster, SeededRandom random, long pool, long untilUs)
    {
        _untilUs = untilUs;
        fault.Began += () => _history.HealthySince = long.MaxValue;
        fault.Accepted += records => _history.LastLoss = records[^1].Epoch.Value;
        fault.Review = ReviewAsync;
        fault.Acknowledged += () => _history.HealthySince = _history.Tick();

        for (int i = 0; i < Gateways; i++)
        {
            _gateways.Add(StartGateway());
        }

        ClientProcess owner = simCluster.AddClient();
        owner.Start(async () =>
        {
            BucketStore store = await OpenAsync(owner);
            Repeat(owner, maxGapUs: SecondUs, () => AddAndRemoveRuleAsync(owner, store));
        });
        ScheduleInterruption();
    }

    public void Finish(SimCluster simCluster, long pool)
    {
        ClientProcess auditor = simCluster.AddClient();
        auditor.Start(() => AuditAsync(auditor));
    }

    public IEnumerable<Violation> Check(SimCluster simCluster) => _history.Check();

    private static async Task<Bucket> OpenBucketAsync(BucketStore store, string name)
    {
        var view = await store.Catalog.GetViewAsync();
        BucketRecord? record = await view.FindBucketAsync(name, default);
        return store.Open(record ?? throw new S3Exception(S3Error.NoSuchBucket, name));
    }

    /// <summary>Applies the lifecycle rules, and collects garbage.</summary>
    private static Task RunMaintenanceAsync(BucketStore store, BucketMaintenance maintenance, long nowMs)
    {
        return maintenance.RunAsync(nowMs, ExpireAsync, default);

        async Task ExpireAsync(Bucket bucket)
        {
            if (bucket.Record.Name != RuledBucket)
            {
                return;
            }

            // The rules are read after the listing, so that one that has been removed in time never applies.
            BucketListing listing = await bucket.ListAsync(new ListingQuery(ListingKind.Objects, 1000), default);
            BucketRecord? current = await maintenance.FindForExpiryAsync(bucket.Record, default);
            string[] prefixes = [.. current?.Documents.Keys ?? []];
            foreach (ListedItem item in listing.Items.Where(item => prefixes.Contains(item.Key.Split('/')[0])))
            {
                await bucket.ExpireAsync(item.Key, item.Object!.Id, store.NowMs, static _ => true, default);
            }
        }
    }

    private async Task<BucketStore> OpenAsync(ClientProcess process) =>
        new(process.Client, await process.Client.OpenPoolAsync(BucketStore.Name), _options);

    private async Task SetUpAsync(BucketStore store)
    {
        await store.Catalog.InitializeAsync(default);
        await store.Catalog.ConfigureAsync(static settings => settings.DataPool = Simulation.PoolId, default);

        UserRecord user = new() { Name = Owner, MaxBuckets = 10 };
        string secret = new('s', 16);
        await store.Users.CreateAsync(user, "key", secret, static (plain, _) => plain, reuseName: false, default);

        Versioning versioning = isVersioned ? Versioning.Enabled : default;
        BucketRecord main = new()
        {
            Name = MainBucket,
            Owner = Owner,
            Versioning = versioning,
            IsCompressed = _random.NextBool(0.5),
        };
        await store.CreateAsync(main, default);
        await store.CreateAsync(new BucketRecord { Name = RuledBucket, Owner = Owner }, default);
    }

    private ClientProcess StartGateway()
    {
        ClientProcess process = _cluster.AddClient();
        process.Start(async () =>
        {
            BucketStore store = await OpenAsync(process);
            LossRequests requests = new(process, _random, _history);
            for (int i = 0; i < 2; i++)
            {
                Repeat(process, maxGapUs: 500_000, async () =>
                    await requests.RunRandomAsync(await OpenBucketAsync(store, MainBucket))
                );
                Repeat(process, maxGapUs: SecondUs, async () =>
                    await requests.RunSlowAsync(await OpenBucketAsync(store, MainBucket))
                );
            }

            Repeat(process, maxGapUs: 3 * SecondUs, () => RunMaintenanceAsync(store, new(store), store.NowMs));
        });
        return process;
    }

    /// <summary>Runs a request at random intervals, until the last loss has been dealt with.</summary>
    private void Repeat(ClientProcess process, long maxGapUs, Func<Task> run)
    {
        process.Start(async () =>
        {
            while (NowUs < _untilUs || !fault.IsFinished)
            {
                await process.DelayAsync(_random.NextInRange(1_000, maxGapUs));
                await RunRequestAsync(process, run);
            }
        });
    }

    private async Task RunRequestAsync(ClientProcess process, Func<Task> run)
    {
        long started = _history.Tick();
        try
        {
            await run();
        }
        catch (S3Exception e) when (e.Error is S3Error.RequestTimeout or S3Error.SlowDown)
        {
            _cluster.Coverage.Count("path", $"S3 request refused: {e.Message}");
        }
        catch (Exception e) when (e is S3Exception or CairnException)
        {
            _cluster.Trace($"client.{process.Number}: {e.Message}");
            _history.Expect(started < _history.HealthySince, "requests succeed after the repair", e.ToString());
        }
    }

    private void ScheduleInterruption() =>
        _cluster.Events.Schedule(_random.NextInRange(0, 16 * SecondUs), InterruptGateway);

    /// <summary>Kills and replaces a random gateway, or freezes it for a while.</summary>
    private void InterruptGateway()
    {
        if (NowUs >= _untilUs)
        {
            return;
        }

        ScheduleInterruption();
        int index = _random.NextBelow(Gateways);
        ClientProcess process = _gateways[index];
        if (_random.NextBool(0.3))
        {
            _cluster.Trace($"client.{process.Number}: killed");
            process.Kill();
            _gateways[index] = StartGateway();
        }
        else if (!process.IsFrozen)
        {
            _cluster.Trace($"client.{process.Number}: frozen");
            process.Freeze();
            _cluster.Events.Schedule(_random.NextInRange(100_000, 15 * SecondUs), process.Thaw);
        }
    }

    private async Task AddAndRemoveRuleAsync(ClientProcess process, BucketStore store)
    {
        _lastRule++;
        string prefix = $"{_lastRule}";
        LossRequests requests = new(process, _random, _history);
        Bucket bucket = await OpenBucketAsync(store, RuledBucket);
        requests.AllowDeletion(bucket, $"{prefix}/expiring");
        await requests.PutAsync(bucket, $"{prefix}/expiring");

        await store.Catalog.UpdateBucketAsync(bucket.Record, record => record.Documents[prefix] = "expire", default);
        await process.DelayAsync(_random.NextInRange(SecondUs, 4 * SecondUs));
        await store.Catalog.UpdateBucketAsync(bucket.Record, record => record.Documents.Remove(prefix), default);

        await requests.PutAsync(await OpenBucketAsync(store, RuledBucket), $"{prefix}/kept");
    }

    /// <summary>Does what the guide says before a loss is acknowledged. The gateways keep running meanwhile.</summary>
    private async Task ReviewAsync(ClientProcess administrator)
    {
        await administrator.DelayAsync(_random.NextInRange(0, 4 * SecondUs));
        await administrator.Client.RefreshMapAsync();
        OsdMap map = administrator.Client.Map;
        BucketStore store = await OpenAsync(administrator);
        if (ServiceObject.S3Catalog.IsMissing(map))
        {
            _cluster.Coverage.Count("path", "the S3 catalog is set up again");
            await SetUpAsync(store);
        }

        await ScanAsync(store, map);
        IndexRepairer repairer = new(store);
        await repairer.RepairOrphansAsync(default);
        await foreach (BucketRecord bucket in store.Catalog.ListBucketsAsync(default))
        {
            if ((await repairer.RepairRollbacksAsync(bucket, default)).Count > 0)
            {
                await new IndexRepairer(store).RepairAsync(bucket, default);
            }
        }

        await administrator.DelayAsync(_random.NextInRange(0, 4 * SecondUs));
        if (ServiceObject.ListGivenUp(map).Contains(ServiceObject.S3Catalog))
        {
            Bucket ruled = await OpenBucketAsync(store, RuledBucket);
            await store.Catalog.UpdateBucketAsync(ruled.Record, static record => record.Documents.Clear(), default);
        }

        await ScanAsync(store, map);
    }

    private async Task ScanAsync(BucketStore store, OsdMap map)
    {
        LossScope givenUp = new(map.Losses.Unacknowledged);
        LossOracle oracle = new(GetFate, givenUp.HasLossIn, IsAvailable: static _ => true);
        foreach (BucketLoss loss in await new BucketLossScanner(store, oracle).ScanAsync(default))
        {
            _cluster.Trace(
                $"named in {loss.Bucket}: {string.Join(' ', loss.KeyRanges)} {string.Join(' ', loss.Objects)}"
            );
            Bucket bucket = await OpenBucketAsync(store, loss.Bucket);
            _history.RecordNamed(bucket.Record.Id, map.Losses.LastEpoch.Value, loss);
        }

        ObjectFate GetFate(long pool, string nspace, string name) =>
            givenUp.Includes(pool, nspace, name) ? ObjectFate.GivenUp : ObjectFate.Unaffected;
    }

    /// <summary>Collects all garbage, and then reads every key and every version.</summary>
    private async Task AuditAsync(ClientProcess auditor)
    {
        BucketStore store = await OpenAsync(auditor);
        BucketMaintenance maintenance = new(store)
        {
            OnFailure = (what, failure) => _history.Expect(false, "maintenance succeeds again", $"{what}: {failure}"),
        };
        await RunMaintenanceAsync(store, maintenance, store.NowMs + TimeSpan.MillisecondsPerHour);
        _history.Expect(!maintenance.IsSuspended, "maintenance succeeds again", "it is suspended");

        LossRequests requests = new(auditor, _random, _history);
        await AuditBucketAsync(await OpenBucketAsync(store, MainBucket), requests);
        await AuditBucketAsync(await OpenBucketAsync(store, RuledBucket), requests);
        _isAudited = true;
    }

    private async Task AuditBucketAsync(Bucket bucket, LossRequests requests)
    {
        await requests.ListAsync(bucket);
        foreach (string key in _history.ListKeys(bucket.Record.Id))
        {
            await requests.GetAsync(bucket, key);
        }

        BucketListing versions = await bucket.ListAsync(new ListingQuery(ListingKind.Versions, 10_000), default);
        foreach (ListedItem item in versions.Items.Where(static item => !item.Object!.IsDeleteMarker))
        {
            ObjectRecord? version = await bucket.FindAsync(item.Key, item.Object!.Id, default);
            await requests.CheckDataAsync(bucket, item.Key, version!);
        }

        long counted = (await bucket.GetUsageAsync(publish: false, default)).Objects;
        int listed = versions.Items.Count;
        _history.Expect(counted == listed, "the counters are exact", $"{counted} counted, {listed} listed");

        if (bucket.IsVersioned)
        {
            HashSet<int> values = [.. versions.Items.Select(static item => LossRequests.GetValue(item.Object))];
            foreach (KeyChange write in _history.ListDurableWrites(bucket.Record.Id))
            {
                _history.Expect(values.Contains(write.Value), "no unnamed version is removed", $"{write.Key} {write}");
            }
        }

        await AuditShardsAsync(bucket);
    }

    /// <summary>A shard that no link leads to could claim its keys again after the next loss.</summary>
    private async Task AuditShardsAsync(Bucket bucket)
    {
        ShardMap map = bucket.Index.Map;
        List<string> linked = await map.WalkAsync(default).Select(static shard => shard.Id).ToListAsync();
        foreach (string id in (await new IndexDirectory(bucket.Store.Pool).ListIdsAsync(map, default)).Except(linked))
        {
            IndexShard? shard = await map.TryInspectAsync(id, addSteps: null, default);
            _history.Expect(shard is null, "every shard is linked", $"{map.GetName(id)}: {shard?.Header}");
        }
    }
}
