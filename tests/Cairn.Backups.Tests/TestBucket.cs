using System.Security.Cryptography;
using Cairn.Buckets;
using Cairn.Buckets.Catalog;
using Cairn.Buckets.Records;
using Cairn.Client;

namespace Cairn.Backups.Tests;

/// <summary>Writes and describes a bucket without a gateway.</summary>
internal sealed class TestBucket(BucketStore store, BucketRecord record)
{
    public const string Owner = "alice";

    public BucketStore Store => store;

    public Bucket Bucket { get; } = store.Open(record);

    public static async Task<TestBucket> CreateAsync(
        CairnClient client,
        string name,
        Versioning versioning,
        bool isCompressed = false
    )
    {
        BucketStore store = await BucketStore.OpenAsync(client, new BucketOptions(), default);
        BucketRecord template = new()
        {
            Name = name,
            Owner = Owner,
            Versioning = versioning,
            IsCompressed = isCompressed,
        };
        return new TestBucket(store, await store.CreateAsync(template, default));
    }

    public static async Task<TestBucket> OpenAsync(CairnClient client, string name)
    {
        BucketStore store = await BucketStore.OpenAsync(client, new BucketOptions(), default);
        S3CatalogView view = await store.Catalog.GetViewAsync();
        return new TestBucket(store, (await view.FindBucketAsync(name, default))!);
    }

    public static async Task<string> DescribeAsync(string key, VersionDescription version, Stream? data) =>
        $"{key} {version} {Convert.ToHexString(await SHA256.HashDataAsync(data ?? Stream.Null))}";

    public Task<ObjectRecord> PutAsync(string key, int size) =>
        PutAsync(key, new Payload(new MemoryStream(RandomNumberGenerator.GetBytes(size)), size), encryption: null);

    public Task<ObjectRecord> PutAsync(string key, Payload payload, EncryptionRecord? encryption) =>
        Bucket.PutAsync(key, payload, () => new() { Owner = Owner, Encryption = encryption }, check: null, default);

    public Task DeleteAsync(string key, string? versionId = null) =>
        Bucket.DeleteAsync(key, versionId, Owner, bypassGovernance: false, check: null, default);

    /// <summary>Returns a line for each version, with all of its attributes and a digest of its data.</summary>
    public async Task<List<string>> DescribeAsync()
    {
        List<string> lines = [];
        await foreach (string key in Bucket.Histories.ListKeysAsync(after: "", default))
        {
            foreach (VersionDescription version in await Bucket.Histories.ReadAsync(key, default))
            {
                await using Stream? data = await Bucket.Histories.OpenAsync(key, version.Attributes.Id, default);
                lines.Add(await DescribeAsync(key, version, data));
            }
        }

        return lines;
    }
}
