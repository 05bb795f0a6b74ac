using Cairn.Buckets;
using Cairn.Buckets.Index;
using Cairn.Buckets.Records;
using Cairn.Client;
using Cairn.Simulation.Clients;
using Cairn.Simulation.Randomness;

namespace Cairn.Simulation.Buckets;

/// <summary>
/// The requests of one process in a <see cref="BucketLossWorkload"/>. The ETag of an object has the number of its write,
/// and the number that determines its data. The two differ in a copy.
/// </summary>
internal sealed class LossRequests(ClientProcess process, SeededRandom random, LossHistory history)
{
    private const string Owner = KeyOperations.Owner;
    private const int ChunkBytes = 40;
    private const int Keys = 30;

    /// <summary>Slow clients are still sending their data when a loss is accepted.</summary>
    private const long SlowGapMaxUs = 4_000_000;

    private uint LastLoss => process.Client.Map.Losses.LastEpoch.Value;

    /// <returns>The number of the write that has created a version, or 0 if there is no object.</returns>
    public static int GetValue(ObjectRecord? version) =>
        version is { IsDeleteMarker: false } ? int.Parse(version.Etag.Split('/')[0], null) : 0;

    public Task RunRandomAsync(Bucket bucket) =>
        random.NextBelow(16) switch
        {
            < 3 => GetAsync(bucket, PickKey()),
            3 => ListAsync(bucket),
            < 10 => PutAsync(bucket, PickKey()),
            10 => CopyAsync(bucket, source: PickKey(), key: PickKey()),
            _ => DeleteAsync(bucket, PickKey()),
        };

    public Task RunSlowAsync(Bucket bucket) =>
        random.NextBool(0.5) ? PutAsync(bucket, PickKey(), SlowGapMaxUs) : UploadAsync(bucket, PickKey());

    public async Task GetAsync(Bucket bucket, string key)
    {
        long started = history.Tick();
        ObjectRecord? version = await bucket.FindAsync(key, versionId: null, default);
        history.RecordRead(new BucketKey(bucket.Record.Id, key), GetValue(version), started);
        if (version is { IsDeleteMarker: false })
        {
            await CheckDataAsync(bucket, key, version);
        }
    }

    /// <summary>A listing is a read of every key.</summary>
    public async Task ListAsync(Bucket bucket)
    {
        List<string> keys = history.ListKeys(bucket.Record.Id);
        long started = history.Tick();
        BucketListing listing = await bucket.ListAsync(new ListingQuery(ListingKind.Objects, 1000), default);
        foreach (string key in keys)
        {
            ListedItem? item = listing.Items.SingleOrDefault(listed => listed.Key == key);
            history.RecordRead(new BucketKey(bucket.Record.Id, key), GetValue(item?.Object), started);
        }
    }

    public async Task CheckDataAsync(Bucket bucket, string key, ObjectRecord version)
    {
        byte[] expected = GetData(GetContent(version));
        List<byte> data = [];
        try
        {
            await foreach (ReadOnlyMemory<byte> chunk in ReadAsync(bucket, version))
            {
                data.AddRange(chunk.Span);
            }

            history.Expect(data.Count == expected.Length, "a read that succeeds is complete", $"{key} {version.Etag}");
        }
        catch (CairnException e) when (e.Status is CairnStatus.NotFound or CairnStatus.IoError)
        {
            // The data may have been collected if the version has been removed since it was found.
            long seen = history.Tick();
            if (await bucket.FindAsync(key, version.Id, default) is not null)
            {
                BucketKey damaged = new(bucket.Record.Id, key);
                history.RecordDamage(damaged, version.GetVersionId(), GetValue(version), seen);
            }
        }

        bool isCorrect = data.SequenceEqual(expected.Take(data.Count));
        history.Expect(isCorrect, "a read never returns wrong bytes", $"{key} {version.Etag}");
    }

    public Task PutAsync(Bucket bucket, string key, long gapMaxUs = 0)
    {
        int value = history.NextValue();
        byte[] data = GetData(value);
        return StoreAsync(bucket, key, value, content: value, SendAsync(data, gapMaxUs));
    }

    /// <summary>Records a deletion that may take effect at any time, or never.</summary>
    public void AllowDeletion(Bucket bucket, string key) => Begin(bucket, key, value: 0);

    private static int GetContent(ObjectRecord version) => int.Parse(version.Etag.Split('/')[1], null);

    /// <summary>Returns data that is stored in the index, or in up to four pieces.</summary>
    private static byte[] GetData(int content)
    {
        int size = (content * 37 % 5 * 55) + (content % 13);
        return SampleData.Create(content, size);
    }

    private static async IAsyncEnumerable<ReadOnlyMemory<byte>> ReadAsync(Bucket bucket, ObjectRecord version)
    {
        IReadOnlyList<Blob> blobs = await bucket.GetBlobsAsync(version.Content, default);
        await foreach (ReadOnlyMemory<byte> chunk in bucket.ReadAsync(blobs, 0, version.Size, null, default))
        {
            yield return chunk;
        }
    }

    private string PickKey() => $"k{random.NextBelow(Keys):d2}";

    private async IAsyncEnumerable<ReadOnlyMemory<byte>> SendAsync(byte[] data, long gapMaxUs)
    {
        foreach (byte[] chunk in data.Chunk(ChunkBytes))
        {
            yield return chunk;
            if (gapMaxUs > 0)
            {
                await process.DelayAsync(random.NextInRange(0, gapMaxUs));
            }
        }
    }

    private async Task CopyAsync(Bucket bucket, string source, string key)
    {
        ObjectRecord? version = await bucket.FindAsync(source, versionId: null, default);
        if (version is not { IsDeleteMarker: false })
        {
            return;
        }

        try
        {
            await StoreAsync(bucket, key, history.NextValue(), GetContent(version), ReadAsync(bucket, version));
        }
        catch (CairnException e) when (e.Status is CairnStatus.NotFound or CairnStatus.IoError)
        {
            await CheckDataAsync(bucket, source, version);
        }
    }

    private async Task StoreAsync(
        Bucket bucket,
        string key,
        int value,
        int content,
        IAsyncEnumerable<ReadOnlyMemory<byte>> body
    )
    {
        await using IAsyncEnumerator<ReadOnlyMemory<byte>> chunks = body.GetAsyncEnumerator();
        Payload payload = new(new ChunkStream(chunks), GetData(content).Length);
        ObjectRecord attributes = new() { Etag = $"{value}/{content}" };

        KeyChange change = Begin(bucket, key, value);
        await bucket.PutAsync(key, payload, () => attributes, check: null, default);
        End(change);
    }

    private async Task UploadAsync(Bucket bucket, string key)
    {
        int value = history.NextValue();
        byte[] data = GetData(value);
        byte[][] parts = [data[..(data.Length / 2)], data[(data.Length / 2)..]];

        KeyChange change = Begin(bucket, key, value);
        string id = await bucket.Uploads.CreateAsync(key, new() { Etag = $"{value}/{value}" }, Owner, default);
        for (int number = 1; number <= parts.Length; number++)
        {
            Payload payload = KeyOperations.CreatePayload(parts[number - 1]);
            await bucket.Uploads.PutPartAsync(key, id, number, payload, static () => ("", new()), default);
            await process.DelayAsync(random.NextInRange(0, 2 * SlowGapMaxUs));
        }

        await bucket.Uploads.CompleteAsync(key, id, Assemble, check: null, default);
        End(change);

        (ObjectRecord, List<Blob>) Assemble(UploadRecord upload, List<PartRecord> stored)
        {
            // The gateway compares the parts with the client's list. A rollback of the index can have removed some.
            if (stored.Count != parts.Length)
            {
                throw new S3Exception(S3Error.InvalidPart, "A part does not exist.");
            }

            return (upload.Template, stored.ConvertAll(static part => part.Blob));
        }
    }

    private async Task DeleteAsync(Bucket bucket, string key)
    {
        KeyChange change = Begin(bucket, key, value: 0);
        await bucket.DeleteAsync(key, versionId: null, Owner, bypassGovernance: false, check: null, default);
        End(change);
    }

    private KeyChange Begin(Bucket bucket, string key, int value) =>
        history.Begin(new BucketKey(bucket.Record.Id, key), value, LastLoss);

    private void End(KeyChange change)
    {
        change.Ended = history.Tick();
        change.LossAtEnd = LastLoss;
    }
}
