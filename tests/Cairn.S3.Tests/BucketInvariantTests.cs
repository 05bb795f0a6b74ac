using Cairn.Buckets.Data;
using Cairn.Buckets.Index;
using Cairn.Client;
using Cairn.Common;
using Google.Protobuf;

namespace Cairn.S3.Tests;

/// <summary>A bug must fail its request before it damages a bucket. Each test makes one kind of mistake.</summary>
public sealed class BucketInvariantTests
{
    private const string Key = "k";

    private readonly KeyTransaction _entries = new(Key);

    [Fact]
    public void The_latest_version_cannot_be_replaced_without_having_been_read()
    {
        _entries.Set(Space.Current, suffix: "", CreateVersion(isDeleteMarker: false));

        Assert.Throws<InvariantException>(() => _entries.AddTo(new ObjectOperation()));
    }

    [Fact]
    public void A_key_cannot_get_two_latest_versions()
    {
        foreach (string name in VersionRules.GetNames(Key))
        {
            _entries.Load(name, ReadOnlyMemory<byte>.Empty);
        }

        _entries.Set(Space.Current, suffix: "", CreateVersion(isDeleteMarker: false));
        _entries.Set(Space.Marker, suffix: "", CreateVersion(isDeleteMarker: true));

        Assert.Throws<InvariantException>(() => _entries.AddTo(new ObjectOperation()));
    }

    [Fact]
    public void A_delete_marker_cannot_be_stored_as_the_current_object()
    {
        IndexEntry marker = CreateVersion(isDeleteMarker: true);

        Assert.Throws<InvariantException>(() => _entries.Set(Space.Current, suffix: "", marker));
    }

    [Fact]
    public void A_shard_cannot_be_trimmed_before_its_entries_have_been_copied()
    {
        IndexShard shard = CreateActiveShard("second");

        Assert.Throws<InvariantException>(() => shard.Change(static header => header.State = ShardState.Trimming));
    }

    [Fact]
    public void The_root_shard_cannot_be_retired()
    {
        IndexShard root = CreateActiveShard(ShardMap.RootId);

        Assert.Throws<InvariantException>(() => root.Change(static header => header.State = ShardState.Retired));
    }

    [Fact]
    public void A_nonce_cannot_be_used_twice()
    {
        using SegmentCipher cipher = new(key: new byte[32], blobId: "blob");
        byte[] segment = new byte[SegmentCipher.TagBytes + 1];
        cipher.Encrypt(number: 0, segment);

        Assert.Throws<InvariantException>(() => cipher.Encrypt(number: 0, segment));
    }

    private static IndexEntry CreateVersion(bool isDeleteMarker) =>
        new() { Object = new ObjectRecord { IsDeleteMarker = isDeleteMarker } };

    private static IndexShard CreateActiveShard(string id)
    {
        ShardHeader header = new() { State = ShardState.Active };
        return new IndexShard(id, header.ToByteArray(), Version: default, Steps: []);
    }
}
