using Cairn.Buckets;
using Cairn.Buckets.Index;
using Cairn.Buckets.Records;
using Cairn.Client;
using Cairn.Simulation.Checkers;
using Cairn.Simulation.Cluster;
using Cairn.Simulation.Randomness;

namespace Cairn.Simulation.Buckets;

/// <summary>
/// The requests that the gateways of a <see cref="BucketWorkload"/> make for a small set of keys. Every write has a
/// unique number, its value, which is stored as the ETag and determines the data. Each request is recorded with the
/// ticks at which it started and ended, so that <see cref="KeyHistory"/> can check each key at the end of the run.
/// </summary>
internal sealed class KeyOperations(SimCluster cluster, SeededRandom random, bool isVersioned)
{
    public const string Owner = "owner";

    /// <summary>The keys, in the order in which a listing must return them.</summary>
    private static readonly string[] Keys =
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

    private readonly List<Violation> _violations = [];
    private readonly List<HistoryEntry> _history = [];
    private readonly List<WrittenVersion> _versions = [];
    private long _ticks;
    private int _lastValue;

    /// <summary>The number of recorded requests.</summary>
    public int Count => _history.Count;

    public static Payload CreatePayload(byte[] data) => new(new MemoryStream(data), data.Length);

    /// <returns>False if the request fails with an S3 error.</returns>
    public static async Task<bool> TryAsync(Task request)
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

    public int NextValue() => ++_lastValue;

    /// <summary>Records a violation of the rule unless it holds.</summary>
    public void Expect(bool holds, string rule, string detail)
    {
        if (!holds)
        {
            _violations.Add(new Violation(rule, detail));
        }
    }

    public IEnumerable<Violation> Check()
    {
        foreach (Violation violation in _violations)
        {
            yield return violation;
        }

        var requestsByKey = _history.GroupBy(static entry => entry.Key, static entry => entry.Request);
        foreach (IGrouping<string, KeyRequest> requests in requestsByKey)
        {
            if (!KeyHistory.IsLinearizable(requests, isVersioned))
            {
                yield return new Violation(
                    "each key is linearizable",
                    $"{requests.Key}: {string.Join("; ", requests)}"
                );
            }
        }
    }

    public IEnumerable<Violation> Check(EventHistory events) =>
        Keys.SelectMany(key => events.Check(key, _history.Where(e => e.Key == key).Select(static e => e.Request)));

    public Task RunRandomAsync(Bucket bucket)
    {
        string key = random.Pick(Keys);
        return random.NextBelow(16) switch
        {
            < 3 => ReadAsync(bucket, key),
            3 => ListAsync(bucket),
            < 8 => WriteAsync(bucket, key, expected: null),
            < 10 => SwapAsync(bucket, key),
            10 => UploadAsync(bucket, key),
            _ => DeleteAsync(bucket, key),
        };
    }

    /// <summary>Reads the data of a version, and checks that it is what was written.</summary>
    /// <returns>The error if the data has been collected, or null if it could be read.</returns>
    public async Task<CairnException?> CheckDataAsync(Bucket bucket, string key, ObjectRecord version)
    {
        try
        {
            IReadOnlyList<Blob> blobs = [];
            if (!version.IsDeleteMarker)
            {
                blobs = await bucket.GetBlobsAsync(version.Content, default);
            }

            List<byte> data = [];
            await foreach (ReadOnlyMemory<byte> chunk in bucket.ReadAsync(blobs, 0, version.Size, null, default))
            {
                data.AddRange(chunk.Span);
            }

            byte[] written = GetData(GetValue(version));
            Expect(data.SequenceEqual(written), "objects have the data that was written", $"{key} {version.Etag}");
            return null;
        }
        catch (CairnException e) when (e.Status is CairnStatus.NotFound or CairnStatus.IoError)
        {
            return e;
        }
    }

    /// <summary>
    /// Lists the bucket in small pages. A listing is a read of every key that it could have returned.
    /// </summary>
    public async Task ListAsync(Bucket bucket)
    {
        long started = Tick();
        int pageSize = (int)random.NextInRange(1, 12);
        var query = new ListingQuery(ListingKind.Objects, pageSize);
        List<ListedItem> items = [];
        while (true)
        {
            BucketListing page = await bucket.ListAsync(query, default);
            items.AddRange(page.Items);
            if (!page.IsTruncated)
            {
                break;
            }

            query = query with { AfterKey = items[^1].Key };
        }

        string[] listed = [.. items.Select(static item => item.Key)];
        bool isSortedAndDistinct = listed.SequenceEqual(Keys.Where(listed.Contains));
        Expect(isSortedAndDistinct, "a listing is sorted, and repeats nothing", string.Join(' ', listed));

        long ended = Tick();
        foreach (string key in Keys)
        {
            ObjectRecord? version = items.Find(item => item.Key == key)?.Object;
            RecordRead(key, version, started, ended);
        }
    }

    /// <summary>
    /// Returns the data of the write with this value. Both its size and its bytes follow from the value.
    /// </summary>
    private static byte[] GetData(int value)
    {
        int size = (value * 37 % 4 * 50) + (value % 13);
        return SampleData.Create(value, size);
    }

    /// <returns>The value of the write that created the version, or 0 if there is no object.</returns>
    private static int GetValue(ObjectRecord? version) =>
        version is { IsDeleteMarker: false } ? int.Parse(version.Etag, null) : 0;

    private long Tick() => ++_ticks;

    /// <summary>Records a change that is about to be sent. It counts as unanswered until its end is set.</summary>
    private KeyRequest Begin(string key, KeyAction action, int value, int expected = 0)
    {
        var request = new KeyRequest(action, value, Tick(), expected);
        _history.Add(new HistoryEntry(key, request));
        cluster.Trace($"{key}: {request}");
        return request;
    }

    private void RecordRead(string key, ObjectRecord? version, long started, long ended)
    {
        var request = new KeyRequest(KeyAction.Read, GetValue(version), started) { Ended = ended };
        _history.Add(new HistoryEntry(key, request));
    }

    /// <returns>The key's value.</returns>
    private async Task<int> ReadAsync(Bucket bucket, string key)
    {
        long started = Tick();
        ObjectRecord? version = await bucket.FindAsync(key, null, default);
        long ended = Tick();
        RecordRead(key, version, started, ended);
        if (version is null)
        {
            return 0;
        }

        CairnException? error = await CheckDataAsync(bucket, key, version);
        if (error is not null)
        {
            // The data may have been collected only if the version has been removed since it was found.
            ObjectRecord? remaining = await bucket.FindAsync(key, version.Id, default);
            Expect(remaining is null, "live data is never collected", key);
        }

        return GetValue(version);
    }

    private async Task SwapAsync(Bucket bucket, string key)
    {
        int current = await ReadAsync(bucket, key);
        await WriteAsync(bucket, key, expected: current);
    }

    /// <param name="expected">The value that the key must have, or null for an unconditional write.</param>
    private Task WriteAsync(Bucket bucket, string key, int? expected)
    {
        int value = NextValue();
        KeyAction action = expected is null ? KeyAction.Write : KeyAction.Swap;
        KeyRequest request = Begin(key, action, value, expected ?? 0);

        Payload payload = CreatePayload(GetData(value));
        Task<ObjectRecord> write = bucket.PutAsync(key, payload, Describe, CheckCondition, default);
        return CommitAsync(key, request, write);

        ObjectRecord Describe() => new() { Etag = $"{value}" };

        void CheckCondition(ObjectRecord? latest)
        {
            if (expected is not null && expected != GetValue(latest))
            {
                throw new S3Exception(S3Error.PreconditionFailed, ".");
            }
        }
    }

    /// <summary>Waits for a write, and records its outcome.</summary>
    private async Task CommitAsync(string key, KeyRequest request, Task<ObjectRecord> write)
    {
        try
        {
            ObjectRecord written = await write;
            _versions.Add(new WrittenVersion(key, written.Id, request.Value));
        }
        catch (S3Exception e)
        {
            cluster.Coverage.Count("path", $"S3 write refused with {e.Error}");
            request.IsRefused = true;

            // A failed condition shows something about the key's value. Any other refusal shows nothing.
            if (e.Error != S3Error.PreconditionFailed)
            {
                _history.RemoveAll(entry => entry.Request == request);
            }
        }

        request.Ended = Tick();
    }

    /// <summary>Completes an upload while one of its parts is sent again, or while it is aborted.</summary>
    private async Task UploadAsync(Bucket bucket, string key)
    {
        int value = NextValue();
        byte[] data = GetData(value);
        int half = data.Length / 2;

        // The third part is uploaded, but is not included in the object.
        byte[][] parts = [data[..half], data[half..], [1, 2, 3]];
        string id = await bucket.Uploads.CreateAsync(key, new() { Etag = $"{value}" }, Owner, default);
        for (int number = 1; number <= parts.Length; number++)
        {
            bool isStored = await TryAsync(PutPartAsync(number));
            if (!isStored)
            {
                return;
            }
        }

        bool isAbort = random.NextBool(0.3);
        Task rivalRequest = isAbort ? bucket.Uploads.AbortAsync(key, id, default) : PutPartAsync(1);
        Task<bool> rival = TryAsync(rivalRequest);

        KeyRequest request = Begin(key, KeyAction.Write, value);
        Task<ObjectRecord> completion = bucket.Uploads.CompleteAsync(key, id, AssembleFirstTwoParts, null, default);
        await CommitAsync(key, request, completion);

        bool hasRivalSucceeded = await rival;
        bool isAborted = isAbort && hasRivalSucceeded;
        Expect(!isAborted || request.IsRefused, "an upload is either completed or aborted", $"{key} {value}");

        Task PutPartAsync(int number) =>
            bucket.Uploads.PutPartAsync(key, id, number, CreatePayload(parts[number - 1]), () => ("", new()), default);
    }

    private static (ObjectRecord, List<Blob>) AssembleFirstTwoParts(UploadRecord upload, List<PartRecord> parts) =>
        (upload.Template, [.. parts.Take(2).Select(static part => part.Blob)]);

    private async Task DeleteAsync(Bucket bucket, string key)
    {
        WrittenVersion? version = isVersioned && random.NextBool(0.8) ? PickVersion(key) : null;
        string? versionId = version?.Id;
        _versions.RemoveAll(written => written.Id == versionId);

        KeyAction action = versionId is null ? KeyAction.Delete : KeyAction.DeleteVersion;
        KeyRequest request = Begin(key, action, version?.Value ?? 0);
        await bucket.DeleteAsync(key, versionId, Owner, bypassGovernance: false, null, default);
        request.Ended = Tick();
    }

    /// <summary>Picks a version of the key, preferably a recent one, or none.</summary>
    private WrittenVersion? PickVersion(string key)
    {
        for (int i = _versions.Count - 1; i >= 0; i--)
        {
            if (_versions[i].Key == key && random.NextBool(0.7))
            {
                return _versions[i];
            }
        }

        return null;
    }

    private readonly record struct HistoryEntry(string Key, KeyRequest Request);

    private readonly record struct WrittenVersion(string Key, string Id, int Value);
}
