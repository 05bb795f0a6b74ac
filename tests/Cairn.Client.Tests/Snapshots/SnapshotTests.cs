using Cairn.Client.Objecter;
using Cairn.Client.Tests.Fakes;

namespace Cairn.Client.Tests.Snapshots;

public sealed class SnapshotTests
{
    private static readonly TimeSpan Limit = Hang.Limit;

    [Fact]
    public async Task A_snapshot_is_read_listed_and_gone_back_to()
    {
        await using FakeCluster cluster = new();
        PoolContext pool = cluster.Pool.WithNamespace("mine");
        await pool.WriteFullAsync("kept", "1"u8.ToArray()).WaitAsync(Limit);
        await pool.WriteFullAsync("changed", "1"u8.ToArray()).WaitAsync(Limit);
        SnapshotInfo first = await pool.CreateSnapshotAsync().WaitAsync(Limit);
        await pool.WriteFullAsync("changed", "2"u8.ToArray()).WaitAsync(Limit);
        await pool.WriteFullAsync("new", "2"u8.ToArray()).WaitAsync(Limit);

        PoolContext then = pool.AtSnapshot(first.Id);
        Assert.Equal("1"u8.ToArray(), await then.ReadAsync("changed").WaitAsync(Limit));
        await Assert.ThrowsAsync<ObjectNotFoundException>(() => then.ReadAsync("new").WaitAsync(Limit));
        Assert.Equal(
            ["changed", "kept"], (await then.ListObjectsAsync().ToListAsync()).Select(static o => o.Name).Order(StringComparer.Ordinal));
        Assert.Equal(["changed", "new"], (await pool.ListChangesAsync(first.Id).ToListAsync()).Order(StringComparer.Ordinal));

        await pool.RestoreAsync("changed", first.Id).WaitAsync(Limit);
        await pool.RestoreAsync("new", first.Id).WaitAsync(Limit);
        Assert.Equal("1"u8.ToArray(), await pool.ReadAsync("changed").WaitAsync(Limit));
        Assert.Empty(await pool.ListChangesAsync(first.Id).ToListAsync());

        await pool.RemoveSnapshotsAsync([first.Id, 999]).WaitAsync(Limit);
        Assert.Empty(pool.GetSnapshots());
        await Assert.ThrowsAsync<SnapshotNotFoundException>(() => then.ReadAsync("kept").WaitAsync(Limit));
    }

    [Fact]
    public async Task A_snapshot_that_may_be_torn_is_not_kept()
    {
        await using FakeCluster cluster = new();
        cluster.Objects.PausesToLose = 1;
        SnapshotInfo made = await cluster.Pool.CreateSnapshotAsync().WaitAsync(Limit);
        Assert.Equal(2, made.Id);
        Assert.Equal([made], cluster.Pool.GetSnapshots());

        cluster.Objects.PausesToLose = int.MaxValue;
        await Assert.ThrowsAsync<CairnException>(() => cluster.Pool.CreateSnapshotAsync().WaitAsync(Limit));
        Assert.Equal([made], cluster.Pool.GetSnapshots());
    }

    [Fact]
    public async Task A_snapshot_does_not_wait_behind_its_clients_own_writes()
    {
        await using FakeCluster cluster = new(options: new ObjecterOptions { InFlightOpsMax = 1 });
        foreach (FakeOsd osd in cluster.Osds)
        {
            osd.Decide = static op => op.IsWrite ? Fate.Swallow : Fate.Answer;
        }

        using CancellationTokenSource enough = new();
        Task held = cluster.Pool.WriteFullAsync("a", "1"u8.ToArray(), enough.Token);
        await cluster.Pool.CreateSnapshotAsync().WaitAsync(Limit);
        await enough.CancelAsync();
        await Assert.ThrowsAnyAsync<OperationCanceledException>(() => held);
    }

    [Fact]
    public async Task What_was_can_not_be_written_and_nothing_is_sent()
    {
        await using FakeCluster cluster = new();
        SnapshotInfo snapshot = await cluster.Pool.CreateSnapshotAsync().WaitAsync(Limit);
        PoolContext then = cluster.Pool.AtSnapshot(snapshot.Id).WithNamespace("other");
        Assert.Equal(snapshot.Id, then.Snapshot);
        int received = cluster.Osds.Sum(static o => o.Received);
        await Assert.ThrowsAsync<InvalidOperationException>(() => then.WriteFullAsync("a", "1"u8.ToArray()).WaitAsync(Limit));
        await Assert.ThrowsAsync<InvalidOperationException>(
            () => then.OperateAsync("a", new ObjectOperation().AssertExists().Remove()).WaitAsync(Limit));
        Assert.Equal(received, cluster.Osds.Sum(static o => o.Received));
    }

    [Fact]
    public async Task A_striped_file_goes_back_whole()
    {
        await using FakeCluster cluster = new();
        byte[] old = [.. Enumerable.Range(0, (9 << 20) + 5).Select(static i => (byte)(i >> 12))];
        StripedObject file = new(cluster.Pool, "file");
        await file.UploadAsync(new MemoryStream(old)).WaitAsync(Limit);
        SnapshotInfo snapshot = await cluster.Pool.CreateSnapshotAsync().WaitAsync(Limit);
        await file.UploadAsync(new MemoryStream(new byte[5 << 20])).WaitAsync(Limit);
        await file.RestoreAsync(snapshot.Id).WaitAsync(Limit);
        MemoryStream back = new();
        await file.DownloadToAsync(back).WaitAsync(Limit);
        Assert.True(old.AsSpan().SequenceEqual(back.ToArray()));

        StripedObject later = new(cluster.Pool, "later");
        await later.UploadAsync(new MemoryStream(old)).WaitAsync(Limit);
        await later.RestoreAsync(snapshot.Id).WaitAsync(Limit);
        await Assert.ThrowsAsync<ObjectNotFoundException>(() => later.StatAsync().WaitAsync(Limit));
    }

    [Theory]
    [InlineData(5)]
    [InlineData(5 << 20)]
    public async Task A_file_that_goes_back_has_the_xattrs_of_then_and_no_others(int size)
    {
        await using FakeCluster cluster = new();
        StripedObject file = new(cluster.Pool, "file");
        await file.UploadAsync(new MemoryStream(new byte[size]), new Dictionary<string, byte[]> { ["kept"] = [1] }).WaitAsync(Limit);
        SnapshotInfo snapshot = await cluster.Pool.CreateSnapshotAsync().WaitAsync(Limit);
        await file.UploadAsync(
            new MemoryStream(new byte[6 << 20]), new Dictionary<string, byte[]> { ["kept"] = [2], ["new"] = [2] }).WaitAsync(Limit);
        await file.RestoreAsync(snapshot.Id).WaitAsync(Limit);
        StripedInfo info = await file.StatAsync().WaitAsync(Limit);
        Assert.Equal(size, info.Size);
        Assert.Equal([1], Assert.Single(info.Xattrs, static x => x.Key == "kept").Value);
        Assert.Single(info.Xattrs);
    }
}
