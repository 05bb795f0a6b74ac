using System.IO.Pipelines;
using System.Text.Json.Nodes;
using Cairn.Buckets;
using Cairn.Buckets.Data;
using Cairn.Buckets.Index;
using Cairn.Buckets.Losses;
using Cairn.Buckets.Maintenance;
using Cairn.Buckets.Records;
using Cairn.Client;
using Cairn.Maps.Losses;

namespace Cairn.S3.Tests.Gateway;

/// <summary>Removes objects of the pools behind the gateway's back, which is what an accepted loss does.</summary>
public sealed class LossTests(GatewayFixture s3) : GatewayTestBase(s3)
{
    private static readonly string[] Keys = [.. Enumerable.Range(100, 60).Select(static i => $"k{i}")];

    /// <summary>The numbers of the PGs of the index pool.</summary>
    private static readonly int[] AllPgs = [0, 1];

    [Fact]
    public async Task An_object_with_a_lost_piece_is_named_fails_to_read_and_can_be_written_again()
    {
        string body = new('x', 5000);
        await PutAsync("lost", body);
        await using CairnClient cluster = await S3.Cluster.ConnectAsync();
        (BucketStore store, Bucket bucket) = await OpenAsync(cluster);
        ObjectRecord? version = await bucket.FindAsync("lost", versionId: null, default);
        string piece = bucket.Blobs.ListPieces(version!.Content.Blobs[0]).Single().Name;
        await PutAsync("kept", body);
        Assert.Equal("lost", Assert.Single((await ScanAsync(store, piece, ObjectFate.Unavailable))!.Objects).Key);
        Assert.Null(await ScanAsync(store, piece, ObjectFate.Blocked));
        Assert.Null(await ScanAsync(store, piece, ObjectFate.GivenUp));

        await cluster.OpenPool(bucket.Record.DataPool).WithNamespace(BucketStore.Name).RemoveAsync(piece);

        Assert.Equal("lost", Assert.Single((await ScanAsync(store, piece, ObjectFate.GivenUp))!.Objects).Key);
        await AllowAnyoneAsync();
        Assert.Equal("InternalError", await SendAsync("GET", "lost", body: null));
        await PutAsync("lost", body);
        Assert.Null(await ScanAsync(store, piece, ObjectFate.GivenUp));
    }

    [Fact]
    public async Task An_upload_fails_instead_of_storing_zeros_if_its_first_chunk_is_lost()
    {
        await using CairnClient cluster = await S3.Cluster.ConnectAsync();
        Bucket bucket = await OpenBucketAsync(cluster, new BucketOptions());
        PoolContext data = cluster.OpenPool(bucket.Record.DataPool).WithNamespace(BucketStore.Name);
        Blob blob = new() { Id = "interrupted", Size = 2 * BufferBudget.LargeBytes };
        string piece = bucket.Blobs.ListPieces(blob).First().Name;

        Pipe body = new(new PipeOptions(pauseWriterThreshold: 1, resumeWriterThreshold: 1));
        Task upload = bucket.Blobs.WriteAsync(blob, body.Reader.AsStream(), key: null, default);

        // The upload reads the extra byte only after it has sent its first chunk, so the removal follows that write.
        await body.Writer.WriteAsync(new byte[BufferBudget.LargeBytes + 1]);
        await data.RemoveAsync(piece);
        await body.Writer.CompleteAsync();

        S3Exception error = await Assert.ThrowsAsync<S3Exception>(() => upload);
        Assert.Equal(S3Error.RequestTimeout, error.Error);
    }

    [Theory]
    [InlineData(false)]
    [InlineData(true)]
    public async Task An_upload_fails_and_keeps_the_previous_version_if_a_finished_piece_is_lost(bool isPart)
    {
        await PutAsync("key", "1");
        await using CairnClient cluster = await S3.Cluster.ConnectAsync();
        (_, Bucket bucket) = await OpenAsync(cluster);
        string id = await bucket.Uploads.CreateAsync("key", new ObjectRecord(), "alice", default);
        bucket.Record.PieceBytes = BufferBudget.SmallBytes;

        Pipe body = new(new PipeOptions(pauseWriterThreshold: 1, resumeWriterThreshold: 1));
        Payload payload = new(body.Reader.AsStream(), bucket.Record.PieceBytes + 1);
        Task upload = isPart
            ? bucket.Uploads.PutPartAsync("key", id, 1, payload, static () => ("etag", new()), default)
            : bucket.PutAsync("key", payload, static () => new ObjectRecord(), check: null, default);

        // The upload reads the last byte only after it has written its first piece.
        await body.Writer.WriteAsync(new byte[payload.MaxLength]);
        await LosePieceAsync(cluster, bucket, Assert.Single(await ListPiecesAsync(cluster)));
        await body.Writer.CompleteAsync();

        S3Exception error = await Assert.ThrowsAsync<S3Exception>(() => upload);
        Assert.Equal(S3Error.RequestTimeout, error.Error);
        Assert.Equal(1, await ReadValueAsync(Client, "key"));
    }

    [Fact]
    public async Task Maintenance_continues_after_the_loss_of_its_state()
    {
        await using CairnClient cluster = await S3.Cluster.ConnectAsync();
        (BucketStore store, _) = await OpenAsync(cluster);
        await store.Pool.CreateAsync(ServiceObject.S3Maintenance.Name, exclusive: false);
        await store.Pool.RemoveAsync(ServiceObject.S3Maintenance.Name);

        BacklogStore backlogs = new(store);
        Assert.Empty(await backlogs.ReadAsync(["test"], default));
        await backlogs.WriteAsync("test", new MaintenanceBacklog { Count = 7 }, default);
        Assert.Equal(7, (await backlogs.ReadAsync(["test"], default))["test"].Count);
    }

    [Theory]
    [InlineData(false)]
    [InlineData(true)]
    public async Task A_shard_from_before_its_splits_is_refused_until_the_repair_links_the_newer_ones(bool inAllPgs)
    {
        await using CairnClient cluster = await S3.Cluster.ConnectAsync();
        (_, Bucket bucket) = await OpenAsync(cluster);
        await PutAsync(Keys[^1], "1");
        Func<Task> rollBack = await SaveRootAsync(bucket);
        List<IndexShard> shards = await FillAsync(bucket);
        await PutAsync(Keys[^1], "2");

        await rollBack();
        string root = bucket.Index.Map.GetName(ShardMap.RootId);
        string placement = await S3.Cluster.CairnAsync("osd", "map", "s3", root, "--format", "json");
        int rootPg = ((string)JsonNode.Parse(placement)!["pgid"]!).EndsWith('0') ? 0 : 1;
        await using RecordedLoss loss = await RecordRevertsAsync(cluster, inAllPgs ? AllPgs : [rootPg]);

        Exception? error = await Record.ExceptionAsync(() => bucket.FindAsync(Keys[0], null, default));
        await S3.Cluster.CairnAsync("s3", "repair");

        Assert.Contains("cairn s3 repair", error?.Message, StringComparison.Ordinal);
        string[] listed = await ListKeysAsync();
        Assert.Equal(listed.Length, (await bucket.Index.Map.GetTotalAsync(default)).Objects);

        // The newer shards keep their entries, although those in a PG with a loss count as rolled back too.
        Assert.Equal(Keys.Where(key => IndexNames.Compare(key, shards[1].Header.Low) >= 0), listed);
        Assert.Equal(2, await ReadValueAsync(Client, Keys[^1]));
    }

    [Fact]
    public async Task A_shard_that_may_be_newer_than_the_owner_of_its_keys_is_removed_only_with_a_confirmation()
    {
        await using CairnClient cluster = await S3.Cluster.ConnectAsync();
        (_, Bucket bucket) = await OpenAsync(cluster);
        ShardMap map = bucket.Index.Map;
        await PutAsync("key", "1");
        await map.Editor.CreateEmptyAsync("empty", new ShardHeader { Low = "empty" }, default);
        await map.Editor.CreateEmptyAsync("rival", new ShardHeader { Low = "rival" }, default);
        await map.TryAsync("rival", new BucketUsage(1, 1, 1).AddTo(new ObjectOperation()), default);
        await using RecordedLoss loss = await RecordRevertsAsync(cluster, AllPgs);

        string refusal = (await S3.Cluster.TryCairnAsync("s3", "repair")).Error;
        IndexShard? empty = await map.TryInspectAsync("empty", addSteps: null, default);
        IndexShard? rival = await map.TryInspectAsync("rival", addSteps: null, default);
        await S3.Cluster.CairnAsync("s3", "repair", "--yes-i-really-mean-it");

        Assert.Contains("from 'rival'", refusal, StringComparison.Ordinal);
        Assert.Null(empty);
        Assert.NotNull(rival);
        Assert.Null(await map.TryInspectAsync("rival", addSteps: null, default));
        Assert.Equal(["key"], await ListKeysAsync());
    }

    [Fact]
    public async Task A_damaged_object_is_named_although_a_rollback_has_removed_the_link_to_its_shard()
    {
        await using CairnClient cluster = await S3.Cluster.ConnectAsync();
        (BucketStore store, Bucket bucket) = await OpenAsync(cluster);
        Func<Task> rollBack = await SaveRootAsync(bucket);
        await FillAsync(bucket);
        await PutAsync(Keys[^1], new string('x', 5000));
        string piece = Assert.Single(await ListPiecesAsync(cluster));

        await rollBack();
        await using RecordedLoss loss = await RecordRevertsAsync(cluster, AllPgs);
        BucketLoss? named = await ScanAsync(store, piece, ObjectFate.Unavailable);
        await S3.Cluster.CairnAsync("s3", "repair");

        Assert.Equal(Keys[^1], Assert.Single(named?.Objects ?? []).Key);
    }

    [Fact]
    public async Task A_shard_in_the_PG_of_a_reverted_object_is_named_and_must_be_repaired_before_the_acknowledgment()
    {
        await using CairnClient cluster = await S3.Cluster.ConnectAsync();
        await PutAsync("key", "1");
        await using RecordedLoss loss = await RecordRevertsAsync(cluster, AllPgs);

        string report = await S3.Cluster.CairnAsync("loss", "ls");
        string refusal = (await S3.Cluster.TryCairnAsync("loss", "ack", $"{loss.Epoch}")).Error;
        await S3.Cluster.CairnAsync("s3", "repair");

        Assert.Contains(Name, report, StringComparison.Ordinal);
        Assert.Contains("cairn s3 repair", refusal, StringComparison.Ordinal);
        Assert.DoesNotContain(Name, await S3.Cluster.CairnAsync("loss", "ls"), StringComparison.Ordinal);
    }

    [Fact]
    public async Task A_repeated_completion_fails_if_a_part_has_been_lost()
    {
        await using CairnClient cluster = await S3.Cluster.ConnectAsync();
        (_, Bucket bucket) = await OpenAsync(cluster);
        var completion = await UploadPartAsync("key");
        await Client.CompleteMultipartUploadAsync(completion);

        await LosePieceAsync(cluster, bucket, Assert.Single(await ListPiecesAsync(cluster)));

        Assert.Equal("ServiceUnavailable", await GetErrorAsync(Client.CompleteMultipartUploadAsync(completion)));
    }

    [Fact]
    public async Task Data_is_not_removed_because_of_an_index_that_was_read_before_a_loss()
    {
        string body = new('x', 5000);
        await PutAsync("key", body);
        await using CairnClient cluster = await S3.Cluster.ConnectAsync();
        (BucketStore store, Bucket stalled) = await OpenAsync(cluster);
        ObjectRecord? version = await stalled.FindAsync("key", versionId: null, default);
        LostObject lost = new(Namespace: "", "another object");
        RecordedLoss loss = await RecordedLoss.CreateAsync(S3.Cluster, cluster, $"{store.Pool.PoolId}.0", lost);
        await loss.DisposeAsync();
        await cluster.WaitForEpochAsync(loss.Epoch, default);

        await Assert.ThrowsAsync<FencedException>(() => stalled.Blobs.RemoveAsync(version!.Content.Blobs[0], default));
    }

    [Fact]
    public async Task An_upload_that_fails_after_a_loss_still_removes_its_own_data()
    {
        await PutAsync("other", "inline");
        await using CairnClient cluster = await S3.Cluster.ConnectAsync();
        (BucketStore store, Bucket stalled) = await OpenAsync(cluster);
        LostObject lost = new(Namespace: "", "another object");
        RecordedLoss loss = await RecordedLoss.CreateAsync(S3.Cluster, cluster, $"{store.Pool.PoolId}.0", lost);
        await loss.DisposeAsync();
        await cluster.WaitForEpochAsync(loss.Epoch, default);
        Payload payload = new(new MemoryStream(new byte[5000]), 5000, null);

        await Assert.ThrowsAsync<S3Exception>(() => stalled.PutAsync("key", payload, Refuse, check: null, default));

        Assert.Empty(await ListPiecesAsync(cluster));

        static ObjectRecord Refuse() => throw new S3Exception(S3Error.InvalidPart, "The upload is refused.");
    }

    [Fact]
    public async Task An_upload_with_a_lost_part_is_completed_only_after_that_part_has_been_uploaded_again()
    {
        await using CairnClient cluster = await S3.Cluster.ConnectAsync();
        (_, Bucket bucket) = await OpenAsync(cluster);
        string id = await bucket.Uploads.CreateAsync("key", new ObjectRecord(), "alice", default);
        PartRecord part = await PutPartAsync();
        string piece = bucket.Blobs.ListPieces(part.Blob).Single().Name;

        await LosePieceAsync(cluster, bucket, piece);

        S3Exception error = await Assert.ThrowsAsync<S3Exception>(CompleteAsync);
        Assert.Equal(S3Error.InvalidPart, error.Error);
        await PutPartAsync();
        Assert.Equal(part.Blob.Size, (await CompleteAsync()).Size);

        Task<PartRecord> PutPartAsync()
        {
            Payload payload = new(new MemoryStream(new byte[5000]), 5000, null);
            return bucket.Uploads.PutPartAsync("key", id, 1, payload, static () => ("etag", new()), default);
        }

        Task<ObjectRecord> CompleteAsync() => bucket.Uploads.CompleteAsync("key", id, KeepAll, check: null, default);

        static (ObjectRecord, List<Blob>) KeepAll(UploadRecord upload, List<PartRecord> parts) =>
            (upload.Template.Clone(), parts.ConvertAll(static part => part.Blob));
    }

    [Theory]
    [InlineData(0, 1)]
    [InlineData(1, 2)]
    public async Task Lost_index_shards_are_named_by_their_keys_and_the_repair_keeps_all_others(int first, int count)
    {
        await using CairnClient cluster = await S3.Cluster.ConnectAsync();
        (BucketStore store, Bucket bucket) = await OpenAsync(cluster);
        List<IndexShard> shards = await FillAsync(bucket);
        foreach (IndexShard shard in shards.GetRange(first, count))
        {
            await store.Pool.RemoveAsync(bucket.Index.Map.GetName(shard.Id));
        }

        KeyRange lost = new(shards[first].Header.Low, shards[first + count].Header.Low);
        Assert.Equal([lost], (await ScanAsync(store, "", ObjectFate.GivenUp))!.KeyRanges);
        Assert.Contains(
            "has lost 1 range",
            (await S3.Cluster.TryCairnAsync("s3", "repair")).Error,
            StringComparison.Ordinal
        );

        await S3.Cluster.CairnAsync("s3", "repair", "--yes-i-really-mean-it");

        string[] kept = Array.FindAll(Keys, key =>
            IndexNames.Compare(key, lost.From) < 0 || IndexNames.Compare(key, lost.Before) >= 0
        );
        Assert.Equal(kept, await ListKeysAsync());
        Assert.Equal(kept.Length, (await bucket.Index.Map.GetTotalAsync(default)).Objects);
        await PutAsync(Keys.Except(kept).First(), "again");
        Assert.Equal(kept.Length + 1, (await ListKeysAsync()).Length);
    }

    /// <summary>Returns a function that gives the root of an index the content that it has now.</summary>
    private static async Task<Func<Task>> SaveRootAsync(Bucket bucket)
    {
        ShardMap map = bucket.Index.Map;
        IndexShard root = await map.ReadAsync(key: "", addSteps: null, default);
        var entries = await map.ListEntriesAsync(ShardMap.RootId, prefix: "", default);
        return async () =>
        {
            await bucket.Store.Pool.RemoveAsync(map.GetName(ShardMap.RootId));
            ObjectOperation restore = new ObjectOperation().SetXattr(IndexShard.HeaderName, root.RawHeader);
            await map.TryAsync(ShardMap.RootId, restore.SetOmap(entries), default);
        };
    }

    /// <summary>Records that objects were reverted in some PGs of the index pool, but not which of the shards.</summary>
    private async Task<RecordedLoss> RecordRevertsAsync(CairnClient cluster, params int[] pgs)
    {
        PoolContext pool = await cluster.OpenPoolAsync(BucketStore.Name);
        LostObject other = new("", "another object");
        List<RecordedLoss> losses = [];
        foreach (int pg in pgs)
        {
            losses.Add(
                await RecordedLoss.CreateAsync(S3.Cluster, cluster, $"{pool.PoolId}.{pg}", other, isDeleted: false)
            );
        }

        // The acknowledgment of the last loss includes the others.
        await cluster.RefreshMapAsync();
        return losses[^1];
    }

    /// <summary>Removes a piece, and has that loss recorded and acknowledged.</summary>
    private async Task LosePieceAsync(CairnClient cluster, Bucket bucket, string piece)
    {
        long pool = bucket.Record.DataPool;
        await cluster.OpenPool(pool).WithNamespace(BucketStore.Name).RemoveAsync(piece);
        RecordedLoss loss = await RecordedLoss.CreateAsync(
            S3.Cluster,
            cluster,
            $"{pool}.0",
            new(BucketStore.Name, piece)
        );
        await loss.DisposeAsync();
    }

    /// <summary>Writes the keys, and splits the index into at least four shards.</summary>
    private async Task<List<IndexShard>> FillAsync(Bucket bucket)
    {
        await Task.WhenAll(Keys.Select(key => PutAsync(key, "x")));
        foreach (string key in Keys)
        {
            await bucket.Index.Map.Editor.SplitAsync(key, default);
        }

        await bucket.GetUsageAsync(publish: true, default);
        List<IndexShard> shards = await bucket.Index.Map.WalkAsync(default).ToListAsync();
        Assert.True(shards.Count >= 4, $"the index has only {shards.Count} shard(s)");
        return shards;
    }

    private async Task<(BucketStore, Bucket)> OpenAsync(CairnClient cluster)
    {
        BucketOptions options = new() { ShardWeight = 4096, LargeBuffers = 0 };
        Bucket bucket = await OpenBucketAsync(cluster, options);
        return (bucket.Store, bucket);
    }

    /// <summary>Returns what the scanner reports for the test's bucket if only one object is affected.</summary>
    private async Task<BucketLoss?> ScanAsync(BucketStore store, string affected, ObjectFate fate)
    {
        LossOracle losses = new(GetFate, HasLossIn: static _ => true, IsAvailable: static _ => true);
        List<BucketLoss> buckets = await new BucketLossScanner(store, losses).ScanAsync(default);
        return buckets.Find(bucket => bucket.Bucket == Name);

        ObjectFate GetFate(long pool, string nspace, string name) => name == affected ? fate : ObjectFate.Unaffected;
    }
}
