using System.IO.Pipelines;
using System.Text.Json.Nodes;
using Amazon.S3.Model;
using Cairn.Buckets.Export;
using Cairn.Buckets.Index;
using Cairn.Client;
using static Cairn.S3.Tests.Compression.CompressionSamples;

namespace Cairn.S3.Tests.Gateway;

/// <summary>Compresses the objects of a bucket, and accounts for them.</summary>
public sealed class BucketCompressionTests(GatewayFixture s3) : GatewayTestBase(s3)
{
    private static readonly byte[] Key = CreateNoise(32);

    /// <summary>With these, a few KiB have several frames, and every multipart object has a manifest.</summary>
    private static readonly BucketOptions SmallLimits = new() { FrameBytes = 1000, InlineParts = 0 };

    [Fact]
    public async Task Clients_get_plain_data_and_the_usage_shows_what_the_pool_stores()
    {
        byte[] text = CreateText(400_000);
        await PutBytesAsync("old", text);
        await SetCompressionAsync("on");
        await PutBytesAsync("new", text);
        await PutBytesAsync("noise", CreateNoise(10_000));
        await Client.CopyObjectAsync(Name, "new", Name, "copy");
        await Client.CompleteMultipartUploadAsync(await UploadPartAsync("parts"));
        await UploadPartAsync("open");
        await SetCompressionAsync("off");

        foreach (string key in (string[])["old", "new", "copy"])
        {
            byte[] read = await ReadAsync(Client, new() { Key = key, ByteRange = new(131_000, 270_000) });
            Assert.True(read.AsSpan().SequenceEqual(text.AsSpan(131_000..270_001)), key);
        }

        await using CairnClient cluster = await S3.Cluster.ConnectAsync();
        long plainBytes = (3 * text.Length) + 10_000 + (2 * 12_345);
        long poolBytes = await GetPoolBytesAsync(cluster);
        JsonNode buckets = JsonNode.Parse(await S3.Cluster.CairnAsync("s3", "buckets", "--format", "json"))!;
        JsonNode listed = buckets.AsArray().Single(bucket => (string?)bucket!["name"] == Name)!;
        Assert.InRange(poolBytes, text.Length + 10_000, text.Length * 1.2);
        Assert.Equal(plainBytes - poolBytes, (long)listed["bytes"]! - (long)listed["stored_bytes"]!);
    }

    [Fact]
    public async Task A_quota_counts_plain_bytes()
    {
        await SetCompressionAsync("on");
        await S3.Cluster.CairnAsync("s3", "quota", "bucket", Name, "--max-size", "15000");

        await PutBytesAsync("first", new byte[10_000]);

        Assert.Equal("QuotaExceeded", await GetErrorAsync(PutBytesAsync("second", new byte[10_000])));
    }

    [Fact]
    public async Task An_encrypted_upload_is_compressed_and_survives_a_change_of_the_setting()
    {
        await using CairnClient cluster = await S3.Cluster.ConnectAsync();
        Bucket bucket = await OpenCompressedAsync(cluster, new());
        byte[] text = CreateText(300_000);
        Pipe body = new(new PipeOptions(pauseWriterThreshold: 0));
        Task<ObjectRecord> put = StoreAsync(bucket, "k", new Payload(body.Reader.AsStream(), 5L << 30, Key));

        await body.Writer.WriteAsync(text);
        await SetCompressionAsync("off");
        await body.Writer.CompleteAsync();

        ObjectRecord version = await put;
        byte[] read = await ConcatenateAsync(bucket.ReadAsync(version.Content.Blobs, 0, version.Size, Key, default));
        Assert.True(read.AsSpan().SequenceEqual(text));
        Assert.InRange(await GetPoolBytesAsync(cluster), 1, text.Length / 10);
    }

    [Fact]
    public async Task The_savings_stay_exact_through_manifests_splits_and_deletions()
    {
        await using CairnClient cluster = await S3.Cluster.ConnectAsync();
        Bucket bucket = await OpenCompressedAsync(cluster, SmallLimits with { ShardWeight = 2000 });
        string[] keys = [.. Enumerable.Range(0, 6).Select(static i => $"k{i}")];
        foreach (string key in keys)
        {
            await UploadInPartsAsync(bucket, key, cipherKey: null, CreateText(5000));
        }

        await Hang.UntilAsync(async () =>
        {
            List<IndexShard> shards = await bucket.Index.Map.WalkAsync(default).ToListAsync();
            return shards.Count > 1 && shards.TrueForAll(static shard => shard.IsActive);
        });
        ObjectRecord first = (await bucket.FindAsync(keys[0], versionId: null, default))!;
        Blob part = (await bucket.GetBlobsAsync(first.Content, default)).Single();
        await ExpectUsageAsync(keys.Length * part.Size, keys.Length * part.Compression.EncodedSize);

        foreach (string key in keys)
        {
            await Client.DeleteObjectAsync(Name, key);
        }

        await ExpectUsageAsync(bytes: 0, storedBytes: 0);

        // A split in the background can make one count miss the entries that it moves.
        Task ExpectUsageAsync(long bytes, long storedBytes) =>
            Hang.UntilAsync(async () =>
            {
                BucketUsage usage = await bucket.GetUsageAsync(publish: false, default);
                return usage.Bytes == bytes && usage.StoredBytes == storedBytes;
            });
    }

    [Theory]
    [InlineData(false)]
    [InlineData(true)]
    public async Task A_version_is_restored_compressed_and_without_its_key(bool isEncrypted)
    {
        byte[]? key = isEncrypted ? Key : null;
        byte[][] parts = [CreateText(5000), CreateNoise(5000), CreateText(7000)];
        await using CairnClient cluster = await S3.Cluster.ConnectAsync();
        Bucket source = await OpenCompressedAsync(cluster, SmallLimits);
        ObjectRecord original = await UploadInPartsAsync(source, "k", key, parts);
        BucketDescription description = source.Store.Transfer.ExportBucket(source.Record);
        description.Settings.Name = $"{Name}-2";
        Bucket copy = source.Store.Open(await source.Store.Transfer.ImportBucketAsync(description, default));
        List<VersionDescription> history = await source.Histories.ReadAsync("k", default);
        byte[] exported = await ReadAllAsync(source.Histories.OpenAsync("k", original.Id, default));

        await copy.Histories.AddMissingAsync("k", history, (_, _) => Open(exported), default);

        Assert.Equal(exported.Length, KeyHistories.GetStoredSize(history.Single()));
        Assert.Equal(history, await copy.Histories.ReadAsync("k", default));
        byte[] restored = await ReadAllAsync(copy.Histories.OpenDecryptedAsync("k", original.Id, key, default));
        Assert.Equal(parts.SelectMany(static part => part), restored);
        BucketUsage usage = await copy.GetUsageAsync(publish: false, default);
        Assert.InRange(usage.SavedBytes, 8000, 12_000);
        Assert.Equal((await source.GetUsageAsync(publish: false, default)).SavedBytes, usage.SavedBytes);
    }

    [Theory]
    [InlineData("", 1000, 500)]
    [InlineData("cipher", 0, 500)]
    [InlineData("cipher", 1 << 20, 500)]
    [InlineData("cipher", 1000, -1)]
    [InlineData("cipher", 1000, long.MaxValue)]
    public void An_archive_cannot_describe_an_impossible_compression(string cipherId, int frameBytes, long encodedSize)
    {
        VersionDescription version = Describe(5000);
        ImportValidator.ValidateHistory(new BucketRecord(), "k", [version]);
        version.Parts[0].CipherId = cipherId;
        version.Parts[0].Compression = new CompressionRecord { FrameBytes = frameBytes, EncodedSize = encodedSize };

        Assert.Throws<S3Exception>(() => ImportValidator.ValidateHistory(new BucketRecord(), "k", [version]));
    }

    [Fact]
    public async Task No_piece_remains_of_deleted_failed_and_abandoned_data()
    {
        await using CairnClient cluster = await S3.Cluster.ConnectAsync();
        Bucket bucket = await OpenCompressedAsync(cluster, SmallLimits);
        byte[] data = [.. CreateText(5000), .. CreateNoise(5000)];
        VersionDescription version = Describe(5000, 5000);

        // The import writes both manifests before it is refused.
        await Assert.ThrowsAsync<S3Exception>(() =>
            bucket.Histories.AddAsync("refused", version, new MemoryStream(data), cipherKey: null, Refuse, default)
        );
        Assert.Empty(await ListPiecesAsync(cluster));

        await bucket.Histories.AddMissingAsync("deleted", [version], (_, _) => Open(data), default);
        await Client.DeleteObjectAsync(Name, "deleted");

        // This import stalls after its parts, and has then written them and one manifest.
        Pipe stalled = new(new PipeOptions(pauseWriterThreshold: 0));
        await stalled.Writer.WriteAsync(data);
        Task import = bucket.Histories.AddAsync("k", version, stalled.Reader.AsStream(), null, _ => { }, default);
        await Hang.UntilAsync(async () => (await ListPiecesAsync(cluster)).Length == 4 + 3);

        await MaintainUntilAsync(async () => await ListPiecesAsync(cluster) is []);

        await stalled.Writer.CompleteAsync();
        await Assert.ThrowsAsync<S3Exception>(() => import);
        Assert.Empty(await ListPiecesAsync(cluster));

        static void Refuse(ObjectRecord? latest) => throw new S3Exception(S3Error.AccessDenied, "Refused.");
    }

    private static VersionDescription Describe(params int[] partSizes) =>
        new()
        {
            Attributes = new ObjectRecord
            {
                Id = new string('f', 32),
                IsNull = true,
                Owner = "alice",
                Size = partSizes.Sum(),
                Parts = partSizes.Length,
                ModifiedMs = 1,
            },
            Parts = { partSizes.Select(static (size, i) => new PartDescription { Number = i + 1, Size = size }) },
        };

    private static Task<Stream> Open(byte[] data) => Task.FromResult<Stream>(new MemoryStream(data));

    private static async Task<byte[]> ReadAllAsync(Task<Stream?> opening)
    {
        await using Stream source = (await opening)!;
        using MemoryStream data = new();
        await source.CopyToAsync(data);
        return data.ToArray();
    }

    private static Task<ObjectRecord> StoreAsync(Bucket bucket, string key, Payload payload) =>
        bucket.PutAsync(key, payload, static () => new() { Owner = "alice" }, check: null, default);

    private static async Task<ObjectRecord> UploadInPartsAsync(
        Bucket bucket,
        string key,
        byte[]? cipherKey,
        params byte[][] parts
    )
    {
        ObjectRecord template = new() { Owner = "alice", Encryption = cipherKey is null ? null : new() };
        string id = await bucket.Uploads.CreateAsync(key, template, "alice", default);
        for (int i = 0; i < parts.Length; i++)
        {
            Payload payload = new(new MemoryStream(parts[i]), parts[i].Length, cipherKey);
            await bucket.Uploads.PutPartAsync(key, id, i + 1, payload, static () => ("", new()), default);
        }

        return await bucket.Uploads.CompleteAsync(key, id, KeepAll, check: null, default);

        static (ObjectRecord, List<Blob>) KeepAll(UploadRecord upload, List<PartRecord> stored) =>
            (upload.Template.Clone(), stored.ConvertAll(static part => part.Blob));
    }

    private Task SetCompressionAsync(string state) => S3.Cluster.CairnAsync("s3", "bucket", "compression", Name, state);

    private async Task<Bucket> OpenCompressedAsync(CairnClient cluster, BucketOptions options)
    {
        await SetCompressionAsync("on");
        return await OpenBucketAsync(cluster, options);
    }

    private Task<PutObjectResponse> PutBytesAsync(string key, byte[] data) =>
        Client.PutObjectAsync(
            new()
            {
                BucketName = Name,
                Key = key,
                InputStream = new MemoryStream(data),
            }
        );

    private async Task<long> GetPoolBytesAsync(CairnClient cluster)
    {
        PoolContext pool = await OpenDataPoolAsync(cluster);
        long total = 0;
        foreach (string piece in await ListPiecesAsync(cluster))
        {
            total += (await pool.StatAsync(piece)).Size;
        }

        return total;
    }
}
