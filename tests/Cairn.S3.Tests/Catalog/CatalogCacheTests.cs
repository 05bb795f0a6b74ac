using Cairn.Buckets.Catalog;
using Google.Protobuf;

namespace Cairn.S3.Tests.Catalog;

public sealed class CatalogCacheTests
{
    private const long MaxBytes = 1 << 20;

    private readonly CatalogCache _cache = new(CreatePosition(1), MaxBytes);

    [Fact]
    public void Neither_large_buckets_of_one_user_nor_unknown_names_displace_the_entries_of_another_user()
    {
        for (int i = 0; i < 100; i++)
        {
            _cache.Add($"bucket/alice{i}", new BucketRecord { Owner = "alice" }, CreatePosition(1));
        }

        BucketRecord large = new() { Owner = "mallory", Documents = { ["cors"] = new string('x', 20_000) } };
        for (int i = 0; i < 2000; i++)
        {
            _cache.Add($"bucket/mallory{i}", large, CreatePosition(1));
            _cache.Add($"bucket/unknown{i}", record: null, CreatePosition(1));
            Assert.InRange(_cache.Bytes, 0, MaxBytes);
        }

        Assert.All(Enumerable.Range(0, 100), i => Assert.True(_cache.TryGet($"bucket/alice{i}", out _)));
        Assert.False(_cache.TryGet("bucket/mallory0", out _));
        Assert.False(_cache.TryGet("bucket/unknown0", out _));
    }

    [Fact]
    public void A_miss_that_is_in_use_survives_a_flood_of_others()
    {
        _cache.Add("key/used", record: null, CreatePosition(1));
        for (int i = 0; i < 1000; i++)
        {
            Assert.True(_cache.TryGet("key/used", out IMessage? record));
            Assert.Null(record);
            _cache.Add($"key/{i}", record: null, CreatePosition(1));
        }
    }

    [Fact]
    public void A_read_from_before_a_change_is_not_cached_after_it()
    {
        _cache.Apply([new LoggedChange(CreatePosition(2), ["key/removed"])]);

        _cache.Add("key/removed", new AccessKeyRecord { User = "alice" }, CreatePosition(1));

        Assert.False(_cache.TryGet("key/removed", out _));
    }

    private static string CreatePosition(long sequence) => CatalogLog.FormatPosition(sequence, "0123abcd");
}
