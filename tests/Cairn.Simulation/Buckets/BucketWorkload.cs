using Cairn.Buckets;
using Cairn.Buckets.Index;
using Cairn.Buckets.Records;
using Cairn.Client;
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
/// objects are read and everything is removed.
/// </summary>
public sealed class BucketWorkload(int gateways, bool isVersioned, bool hasFaults, long meanInterruptionUs)
    : IWorkload,
        IChecker
{
    private const string BucketName = "main";
    private const string Owner = "owner";

    private readonly List<Violation> _violations = [];
    private readonly List<ClientProcess> _processes = [];
    private readonly List<ClientProcess> _stalled = [];
    private readonly List<(string Key, KeyRequest Request)> _history = [];
    private readonly List<(string Key, string Id, int Value)> _versions = [];
    private readonly string[] _keys =
    [
        "a",
        "a/1",
        "a/2",
        "a0",
        "b/x/1",
        "b/x/2",
        "b/y",
        "c",
        "d/1",
        "d/2",
        "e\uffff",
        "e\U00010000",
    ];
    private SimCluster _cluster = null!;
    private SeededRandom _random = null!;
    private BucketOptions _options = null!;
    private BucketRecord? _bucket;
    private bool _mayLeak;
    private long _untilUs;
    private long _ticks;
    private int _values;

    public int Operations => _history.Count;

    private long NowUs => _cluster.Events.NowUs;

    public void Start(SimCluster simCluster, SeededRandom random, long pool, long untilUs)
    {
        (_cluster, _random, _untilUs) = (simCluster, random, untilUs);
        _options = new()
        {
            NewId = () => $"{random.NextULong():x16}{random.NextULong():x16}",
            ShardWeight = (int)random.NextInRange(1_200, 5_000),
            InlineBytes = 16,
            InlineParts = 1,
            PieceBytes = 64,
            LargeBuffers = 0,
            GarbageDelay = TimeSpan.FromSeconds(1),
            PendingTimeout = TimeSpan.FromSeconds(2),
        };
        ClientProcess administrator = simCluster.AddClient();
        administrator.Start(async () =>
        {
            BucketStore store = await OpenAsync(administrator);
            await store.Catalog.InitializeAsync(default);
            await store.Catalog.ConfigureAsync(settings => settings.DataPool = pool, default);
            await store.Users.CreateAsync(
                new() { Name = Owner, MaxBuckets = 10 },
                "key",
                new string('s', 16),
                reuseName: false,
                default
            );
            _bucket = await store.CreateAsync(
                new()
                {
                    Name = BucketName,
                    Owner = Owner,
                    Versioning = isVersioned ? Versioning.Enabled : default,
                },
                default
            );
            BucketRecord? merge =
                hasFaults || random.NextBool(0.7)
                    ? null
                    : await store.CreateAsync(new() { Name = "merge", Owner = Owner }, default);
            _processes.AddRange(Enumerable.Range(0, gateways).Select(_ => StartGateway()));
            ScheduleInterruption();
            await (merge is null ? Task.CompletedTask : RaceMergeAsync(store, merge));
        });
    }

    public void Finish(SimCluster simCluster, long pool)
    {
        ClientProcess auditor = simCluster.AddClient();
        auditor.Start(async () =>
        {
            BucketStore store = await OpenAsync(auditor);
            await MaintainAsync(store);
            Bucket bucket = store.Open(_bucket!);
            await ListAsync(bucket);
            IReadOnlyList<ListedItem> versions = (
                await bucket.ListAsync(new(ListingKind.Versions, 10_000), default)
            ).Items;
            BucketUsage usage = await bucket.GetUsageAsync(publish: false, default);
            Expect(
                usage.Objects == versions.Count,
                "the counters are exact",
                $"{usage.Objects} counted, {versions.Count} listed"
            );
            foreach ((string key, ObjectRecord? listed, _, _) in versions)
            {
                await CheckDataAsync(
                    bucket,
                    key,
                    (await bucket.FindAsync(key, listed!.Id, default))!,
                    isRequired: true
                );
                await bucket.DeleteAsync(key, listed.Id, Owner, bypassGovernance: false, null, default);
            }

            await store.RemoveAsync(_bucket!, default);
            await RemoveSpareBucketAsync(store);
            await MaintainAsync(store);
            await foreach (ListedObject left in store.Pool.ListAllObjectsAsync())
            {
                Expect(await MayRemainAsync(store, left), "everything is collected", $"{left.Name} remains");
            }
        });
    }

    public IEnumerable<Violation> Check(SimCluster simCluster) =>
        _violations.Concat(
            from history in _history.GroupBy(static entry => entry.Key, static entry => entry.Request)
            where !KeyHistory.IsLinearizable(history, isVersioned)
            select new Violation("each key is linearizable", $"{history.Key}: {string.Join("; ", history)}")
        );

    /// <summary>The size and the bytes of an object follow from its value.</summary>
    private static byte[] GetData(int value) =>
        [.. Enumerable.Range(0, value * 37 % 4 * 50 + (value % 13)).Select(i => (byte)((value * 31) + i))];

    private static int GetValue(ObjectRecord? version) =>
        version is { IsDeleteMarker: false } ? int.Parse(version.Etag, null) : 0;

    private static Payload CreatePayload(byte[] data) => new(new MemoryStream(data), data.Length);

    private async Task<BucketStore> OpenAsync(ClientProcess process) =>
        new(process.Client, await process.Client.OpenPoolAsync("sim"), _options);

    /// <summary>
    /// A gateway that resumes after its work was collected, and then fails, can leave a piece or an empty index.
    /// </summary>
    private async Task<bool> MayRemainAsync(BucketStore store, ListedObject left)
    {
        if (left.Name is "catalog" or "maintenance")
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

        var page = await store.Pool.GetOmapRangeAsync(left.Name, "$", 1);
        return page.Entries.Count == 0;
    }

    /// <summary>Whether a write of the piece reached its PG after a request to remove it.</summary>
    private bool WasWrittenAfterRemoval(string piece) =>
        _cluster
            .Requests.Where(request => request.Op.Object?.Name == piece)
            .SelectMany(static request => request.Op.Steps)
            .SkipWhile(static step => step is not RemoveOp)
            .Any(static step => step is WriteOp or WriteFullOp);

    private void Expect(bool holds, string rule, string detail) =>
        _violations.AddRange(holds ? [] : [new(rule, detail)]);

    private KeyRequest Begin(string key, KeyAction action, int value, int expected = 0)
    {
        _history.Add((key, new KeyRequest(action, value, ++_ticks, expected)));
        _cluster.Trace($"{key}: {_history[^1].Request}");
        return _history[^1].Request;
    }

    private ClientProcess StartGateway()
    {
        ClientProcess process = _cluster.AddClient();
        process.Start(async () =>
        {
            BucketStore store = await OpenAsync(process);
            Repeat(process, 400_000, () => RunRequestAsync(store.Open(_bucket!), _random.Pick(_keys)));
            Repeat(process, 800_000, () => RunRequestAsync(store.Open(_bucket!), _random.Pick(_keys)));
            Repeat(process, 3_000_000, () => new BucketMaintenance(store).RunAsync(store.NowMs, null, default));
            Repeat(process, 2_000_000, () => RaceRemovalAsync(store));
        });
        return process;
    }

    private void Repeat(ClientProcess process, long maxGapUs, Func<Task> run) =>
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

    private void ScheduleInterruption() =>
        _cluster.Events.Schedule(_random.NextInRange(0, 2 * meanInterruptionUs), () =>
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
                _mayLeak |= _stalled.Contains(process) || hasFaults;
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
        });

    private Task RunRequestAsync(Bucket bucket, string key) =>
        _random.NextBelow(16) switch
        {
            < 3 => ReadAsync(bucket, key),
            3 => ListAsync(bucket),
            < 8 => WriteAsync(bucket, key, null),
            < 10 => SwapAsync(bucket, key),
            10 => UploadAsync(bucket, key),
            _ => DeleteAsync(bucket, key),
        };

    private async Task<int> ReadAsync(Bucket bucket, string key)
    {
        long started = ++_ticks;
        ObjectRecord? version = await bucket.FindAsync(key, null, default);
        _history.Add((key, new KeyRequest(KeyAction.Read, GetValue(version), started) { Ended = ++_ticks }));
        if (version is not null && !await CheckDataAsync(bucket, key, version, isRequired: false))
        {
            Expect(await bucket.FindAsync(key, version.Id, default) is null, "live data is never collected", key);
        }

        return GetValue(version);
    }

    /// <returns>False if the data has been collected.</returns>
    private async Task<bool> CheckDataAsync(Bucket bucket, string key, ObjectRecord version, bool isRequired)
    {
        try
        {
            List<byte> data = [];
            IReadOnlyList<Blob> blobs = version.IsDeleteMarker
                ? []
                : await bucket.GetBlobsAsync(version.Content, default);
            await foreach (ReadOnlyMemory<byte> chunk in bucket.ReadAsync(blobs, 0, version.Size, null, default))
            {
                data.AddRange(chunk.Span);
            }

            Expect(
                data.SequenceEqual(GetData(GetValue(version))),
                "objects have the data that was written",
                $"{key} {version.Etag}"
            );
            return true;
        }
        catch (CairnException e) when (e.Status is CairnStatus.NotFound or CairnStatus.IoError)
        {
            Expect(!isRequired, "live data is never collected", $"{key} {version.Etag}: {e.Message}");
            return false;
        }
    }

    /// <summary>A listing is a read of every key that it could have returned.</summary>
    private async Task ListAsync(Bucket bucket)
    {
        long started = ++_ticks;
        List<ListedItem> items = [];
        for (ListingQuery? query = new(ListingKind.Objects, (int)_random.NextInRange(1, 12)); query is not null; )
        {
            BucketListing page = await bucket.ListAsync(query, default);
            items.AddRange(page.Items);
            query = page.IsTruncated ? query with { AfterKey = items[^1].Key } : null;
        }

        string[] listed = [.. items.Select(static item => item.Key)];
        Expect(
            listed.SequenceEqual(_keys.Where(listed.Contains)),
            "a listing is sorted, and repeats nothing",
            string.Join(' ', listed)
        );
        long ended = ++_ticks;
        _history.AddRange(
            _keys.Select(key =>
                (
                    key,
                    new KeyRequest(KeyAction.Read, GetValue(items.Find(item => item.Key == key)?.Object), started)
                    {
                        Ended = ended,
                    }
                )
            )
        );
    }

    private async Task SwapAsync(Bucket bucket, string key) =>
        await WriteAsync(bucket, key, await ReadAsync(bucket, key));

    private Task WriteAsync(Bucket bucket, string key, int? expected)
    {
        KeyRequest request = Begin(key, expected is null ? KeyAction.Write : KeyAction.Swap, ++_values, expected ?? 0);
        return CommitAsync(
            key,
            request,
            bucket.PutAsync(
                key,
                CreatePayload(GetData(request.Value)),
                () => new() { Etag = $"{request.Value}" },
                latest =>
                    _ =
                        expected is null || expected == GetValue(latest)
                            ? 0
                            : throw new S3Exception(S3Error.PreconditionFailed, "."),
                default
            )
        );
    }

    private async Task CommitAsync(string key, KeyRequest request, Task<ObjectRecord> write)
    {
        try
        {
            string id = (await write).Id;
            _versions.Add((key, id, request.Value));
        }
        catch (S3Exception e)
        {
            _cluster.Coverage.Count("path", $"S3 write refused with {e.Error}");
            request.IsRefused = true;
            _history.RemoveAll(entry => entry.Request == request && e.Error != S3Error.PreconditionFailed);
        }

        request.Ended = ++_ticks;
    }

    /// <summary>Completes an upload while one of its parts is sent again, or while it is aborted.</summary>
    private async Task UploadAsync(Bucket bucket, string key)
    {
        int value = ++_values;
        byte[] data = GetData(value);
        byte[][] parts = [data[..(data.Length / 2)], data[(data.Length / 2)..], [1, 2, 3]];
        string id = await bucket.Uploads.CreateAsync(key, new() { Etag = $"{value}" }, Owner, default);
        Task PutPartAsync(int number) =>
            bucket.Uploads.PutPartAsync(key, id, number, CreatePayload(parts[number - 1]), () => ("", new()), default);
        if (await TryAsync(PutPartAsync(1)) && await TryAsync(PutPartAsync(2)) && await TryAsync(PutPartAsync(3)))
        {
            bool isAbort = _random.NextBool(0.3);
            Task<bool> rival = TryAsync(isAbort ? bucket.Uploads.AbortAsync(key, id, default) : PutPartAsync(1));
            KeyRequest request = Begin(key, KeyAction.Write, value);
            await CommitAsync(
                key,
                request,
                bucket.Uploads.CompleteAsync(
                    key,
                    id,
                    static (upload, stored) => (upload.Template, [.. stored.Take(2).Select(static part => part.Blob)]),
                    null,
                    default
                )
            );
            Expect(
                !(await rival && isAbort) || request.IsRefused,
                "an upload is either completed or aborted",
                $"{key} {value}"
            );
        }
    }

    private static async Task<bool> TryAsync(Task request)
    {
        try
        {
            await request;
            return true;
        }
        catch (S3Exception)
        {
            return false;
        }
    }

    private async Task DeleteAsync(Bucket bucket, string key)
    {
        int index =
            isVersioned && _random.NextBool(0.8)
                ? _versions.FindLastIndex(version => version.Key == key && _random.NextBool(0.7))
                : -1;
        (string? id, int value) = index < 0 ? (null, 0) : (_versions[index].Id, _versions[index].Value);
        _versions.RemoveAll(version => version.Id == id);
        KeyRequest request = Begin(key, id is null ? KeyAction.Delete : KeyAction.DeleteVersion, value);
        await bucket.DeleteAsync(key, id, Owner, bypassGovernance: false, null, default);
        request.Ended = ++_ticks;
    }

    /// <summary>
    /// Removes a second bucket while an object is written to it. Only this process deletes that object.
    /// </summary>
    private async Task RaceRemovalAsync(BucketStore store)
    {
        await TryAsync(store.CreateAsync(new() { Name = "spare", Owner = Owner }, default));
        if (await (await store.Catalog.GetViewAsync()).FindBucketAsync("spare", default) is { } spare)
        {
            string key = $"{++_values}";
            Task<bool> removal = TryAsync(store.RemoveAsync(spare, default));
            await Task.Delay(TimeSpan.FromMilliseconds(_random.NextBelow(80)), store.Time);
            bool isWritten = await TryAsync(
                store.Open(spare).PutAsync(key, CreatePayload([1]), static () => new(), null, default)
            );
            bool isRemoved = await removal;
            Expect(!(isWritten && isRemoved), "a bucket with an object is not removed", key);
            await TryAsync(
                isWritten
                    ? store.Open(spare).DeleteAsync(key, null, Owner, bypassGovernance: false, null, default)
                    : Task.CompletedTask
            );
        }
    }

    /// <summary>Keeps a shard alternating between no entry and one while maintenance looks for empty shards.</summary>
    private async Task RaceMergeAsync(BucketStore store, BucketRecord merge)
    {
        Bucket bucket = store.Open(merge);
        string[] keys = ["a", "z"];
        ObjectRecord heavy = new() { Etag = new('0', _options.ShardWeight) };
        Task PutAsync(string key) =>
            bucket.PutAsync(key, CreatePayload([1]), () => key == keys[0] ? heavy : new(), null, default);
        Task<ObjectRecord?> RemoveAsync(string key) =>
            bucket.DeleteAsync(key, null, Owner, bypassGovernance: false, null, default);
        await PutAsync(keys[0]);
        await PutAsync(keys[1]);
        await bucket.Index.Map.Editor.SplitAsync("", default);
        for (Task pass = new BucketMaintenance(store).RunAsync(store.NowMs, null, default); !pass.IsCompleted; )
        {
            Expect(await RemoveAsync(keys[1]) is not null, "a merge loses no entry", keys[1]);
            await PutAsync(keys[1]);
        }

        await Task.WhenAll(keys.Select(RemoveAsync));
        await store.RemoveAsync(bucket.Record, default);
    }

    private async Task RemoveSpareBucketAsync(BucketStore store)
    {
        if (await (await store.Catalog.GetViewAsync()).FindBucketAsync("spare", default) is { } spare)
        {
            foreach (
                ListedItem item in (await store.Open(spare).ListAsync(new(ListingKind.Objects, 1000), default)).Items
            )
            {
                await store.Open(spare).DeleteAsync(item.Key, null, Owner, bypassGovernance: false, null, default);
            }

            await store.RemoveAsync(spare, default);
        }
    }

    private static async Task MaintainAsync(BucketStore store)
    {
        // The first pass turns open uploads into garbage.
        for (int pass = 0; pass < 2; pass++)
        {
            await new BucketMaintenance(store).RunAsync(store.NowMs + 10_000, null, default);
        }
    }
}
