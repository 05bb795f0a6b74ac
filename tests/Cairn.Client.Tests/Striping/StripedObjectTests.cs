using Cairn.Client.Tests.Fakes;
using Cairn.Messaging.DataPlane;
using Cairn.Objects;
using Cairn.Objects.Operations;

namespace Cairn.Client.Tests.Striping;

public class StripedObjectTests
{
    private const int ObjectSize = StripedObject.ObjectSize;

    [Theory]
    [InlineData(0)]
    [InlineData(1)]
    [InlineData(ObjectSize - 1)]
    [InlineData(ObjectSize)]
    [InlineData(ObjectSize + 1)]
    [InlineData((3 * ObjectSize) + 12345)]
    public async Task A_file_of_any_size_comes_back_whole(int size)
    {
        await using FakeCluster cluster = new();
        byte[] file = Bytes(size, 1);
        StripedObject striped = new(cluster.Pool, "file");
        foreach (Stream source in (Stream[])[new MemoryStream(file), new Unseekable(file)])
        {
            Assert.Equal(size, await striped.UploadAsync(source, new Dictionary<string, byte[]> { ["mode"] = [7] }));
            MemoryStream back = new();
            StripedInfo info = await striped.DownloadToAsync(back);
            Assert.Equal(file, back.ToArray());
            Assert.Equal(size, info.Size);
            Assert.Equal([7], info.Xattrs["mode"]);
            Assert.Equal(Math.Max(1, (size + ObjectSize - 1) / ObjectSize), info.ObjectCount);
            Assert.Equal(info.ObjectCount, cluster.Objects.Count);
        }
    }

    [Theory]
    [InlineData(0, 1)]
    [InlineData(ObjectSize, 1)]
    [InlineData((3 * ObjectSize) - 1, 1)]
    [InlineData(3 * ObjectSize, 1)]
    [InlineData((3 * ObjectSize) + 1, 4)]
    [InlineData((4 * ObjectSize) + 1, 5)]
    public async Task A_file_that_may_be_one_object_is_one_and_any_client_reads_it(int size, int objects)
    {
        await using FakeCluster cluster = new();
        byte[] file = Bytes(size, 1);
        StripedObject stored = new(cluster.Pool, "file") { PlainBytesMax = 3 * ObjectSize };
        foreach (Stream source in (Stream[])[new MemoryStream(file), new Unseekable(file)])
        {
            await new StripedObject(cluster.Pool, "file").UploadAsync(new MemoryStream(Bytes(6 * ObjectSize, 2)));
            Assert.Equal(size, await stored.UploadAsync(source));
            Assert.Equal(objects, cluster.Objects.Count);
            MemoryStream back = new();
            Assert.Equal(objects, (await stored.DownloadToAsync(back)).ObjectCount);
            Assert.Equal(file, back.ToArray());
            Assert.Equal(objects == 1 ? file : file[..ObjectSize], await cluster.Pool.ReadAsync("file"));
        }
    }

    [Fact]
    public async Task A_file_that_the_cluster_does_not_take_as_one_object_is_striped()
    {
        await using FakeCluster cluster = new();
        cluster.Osds[cluster.PrimaryOf("file")].Decide = static op =>
            op.Steps.Sum(static s => s is WriteOp w ? w.Data.Length : 0) > ObjectSize ? Fate.RefuseAsTooLarge : Fate.Answer;
        byte[] file = Bytes((3 * ObjectSize) + 5, 1);
        StripedObject stored = new(cluster.Pool, "file") { PlainBytesMax = StripedObject.PlainBytesLimit };
        Assert.Equal(file.Length, await stored.UploadAsync(new MemoryStream(file)));
        MemoryStream back = new();
        Assert.Equal(4, (await stored.DownloadToAsync(back)).ObjectCount);
        Assert.Equal(file, back.ToArray());
    }

    /// <summary>Parts of large files, as web servers and players ask for them.</summary>
    [Theory]
    [InlineData(3 * ObjectSize, false)]
    [InlineData((3 * ObjectSize) + 12345, true)]
    public async Task Any_part_of_a_file_can_be_read(int size, bool isStriped)
    {
        await using FakeCluster cluster = new();
        byte[] file = Bytes(size, 1);
        await new StripedObject(cluster.Pool, "file") { PlainBytesMax = isStriped ? ObjectSize : StripedObject.PlainBytesLimit }
            .UploadAsync(new MemoryStream(file));
        await using Stream stream = await new StripedObject(cluster.Pool, "file").OpenReadAsync();
        Assert.Equal(size, stream.Length);
        foreach ((long from, int count) in
            ((long, int)[])[(0, 10), (ObjectSize - 3, 100), (size - 5, 100), (77, 2 * ObjectSize), (size, 1), (size + 9L, 1)])
        {
            stream.Position = from;
            byte[] part = new byte[count];
            int read = await stream.ReadAtLeastAsync(part, count, throwOnEndOfStream: false);
            Assert.Equal(file[(int)Math.Min(from, size)..(int)Math.Min(from + count, size)], part[..read]);
        }

        stream.Seek(0, SeekOrigin.Begin);
        MemoryStream all = new();
        stream.CopyTo(all); // Blocking, and read ahead.
        Assert.Equal(file, all.ToArray());
    }

    [Theory]
    [InlineData(ObjectSize)]
    [InlineData(3 * ObjectSize)]
    public async Task A_stream_of_a_file_that_was_replaced_ends_with_an_error(int size)
    {
        await using FakeCluster cluster = new();
        StripedObject striped = new(cluster.Pool, "file");
        await striped.UploadAsync(new MemoryStream(Bytes(size, 1)));
        await using Stream stream = await striped.OpenReadAsync();
        await striped.UploadAsync(new MemoryStream(Bytes(size, 2)));
        CairnException e = await Assert.ThrowsAsync<CairnException>(() => stream.ReadExactlyAsync(new byte[10]).AsTask());
        Assert.Equal(ErrorCode.ObjectChanged, e.ErrorCode);
    }

    /// <summary>A small file would be stored, and could never grow.</summary>
    [Fact]
    public async Task The_longest_name_is_the_same_for_files_of_all_sizes()
    {
        await using FakeCluster cluster = new();
        foreach (int size in (int[])[1, 2 * ObjectSize])
        {
            await StoreAsync(cluster.Pool.WithNamespace(new string('n', 248)), new string('f', 2022), size);
            CairnException name = await Assert.ThrowsAsync<CairnException>(() => StoreAsync(cluster.Pool, new string('f', 2023), size));
            CairnException nspace = await Assert.ThrowsAsync<CairnException>(
                () => StoreAsync(cluster.Pool.WithNamespace(new string('n', 249)), "f", size));
            Assert.Equal((CairnStatus.NameTooLong, CairnStatus.NameTooLong), (name.Status, nspace.Status));
        }

        static Task StoreAsync(PoolContext pool, string name, int size) =>
            new StripedObject(pool, name).UploadAsync(new MemoryStream(new byte[size]));
    }

    [Fact]
    public async Task Nobody_gives_a_file_the_layout_of_another()
    {
        await using FakeCluster cluster = new();
        await new StripedObject(cluster.Pool, "a").UploadAsync(new MemoryStream(Bytes(2 * ObjectSize, 1)));
        IReadOnlyDictionary<string, byte[]> xattrs = await cluster.Pool.GetXattrsAsync("a");
        StripedObject copy = new(cluster.Pool, "b");
        MemoryStream file = new(Bytes(2 * ObjectSize, 1));
        CairnException e = await Assert.ThrowsAsync<CairnException>(() => copy.UploadAsync(file, xattrs));
        Assert.Equal(CairnStatus.InvalidArgument, e.Status);
        Assert.Equal(2, cluster.Objects.Count);
    }

    [Fact]
    public async Task Replacing_and_removing_leave_no_pieces_behind()
    {
        await using FakeCluster cluster = new();
        StripedObject striped = new(cluster.Pool, "file");
        await striped.UploadAsync(new MemoryStream(Bytes(5 * ObjectSize, 1)));
        await striped.UploadAsync(new MemoryStream(Bytes(2 * ObjectSize, 2)));
        Assert.Equal(2, cluster.Objects.Count);
        await striped.UploadAsync(new MemoryStream([1, 2, 3]));
        Assert.Equal(1, cluster.Objects.Count);
        Assert.Equal(3, (await striped.StatAsync()).Size);
        await striped.UploadAsync(new MemoryStream(Bytes(3 * ObjectSize, 3)));
        Assert.Equal("file", Assert.Single(await cluster.Pool.ListObjectsAsync().ToListAsync()).Name);
        await striped.RemoveAsync();
        Assert.Equal(0, cluster.Objects.Count);
        await Assert.ThrowsAsync<ObjectNotFoundException>(() => striped.StatAsync());
    }

    [Fact]
    public async Task A_file_that_changes_while_it_is_read_is_an_error_and_never_a_mixture()
    {
        await using FakeCluster cluster = new();
        StripedObject striped = new(cluster.Pool, "file");
        await striped.UploadAsync(new MemoryStream(Bytes(20 * ObjectSize, 1)));
        byte[] after = Bytes(20 * ObjectSize, 2);
        bool replaced = false;
        ReplacingStream destination = new(async () =>
        {
            if (!replaced)
            {
                replaced = true;
                await striped.UploadAsync(new MemoryStream(after));
            }
        });
        CairnException e = await Assert.ThrowsAsync<CairnException>(() => striped.DownloadToAsync(destination));
        Assert.Equal(CairnStatus.NotFound, e.Status);
        Assert.Equal(ErrorCode.ObjectChanged, e.ErrorCode);
    }

    [Fact]
    public async Task A_source_that_breaks_leaves_the_old_file_and_no_pieces()
    {
        await using FakeCluster cluster = new();
        StripedObject striped = new(cluster.Pool, "file");
        await striped.UploadAsync(new MemoryStream([1, 2, 3]));
        await Assert.ThrowsAsync<IOException>(() => striped.UploadAsync(new Breaking(Bytes(3 * ObjectSize, 1))));
        Assert.Equal(1, cluster.Objects.Count);
        MemoryStream back = new();
        await striped.DownloadToAsync(back);
        Assert.Equal([1, 2, 3], back.ToArray());
    }

    /// <summary>The PG of another piece does not serve, maybe for days.</summary>
    [Fact]
    public async Task A_piece_that_is_refused_ends_the_write_though_another_has_no_answer()
    {
        await using FakeCluster cluster = new();
        int pieces = 0;
        foreach (FakeOsd osd in cluster.Osds)
        {
            osd.Decide = op => op.Steps[0] is not WriteFullOp ? Fate.Answer
                : Interlocked.Increment(ref pieces) == 1 ? Fate.Swallow
                : Fate.ApplyAndRefuse;
        }

        Task<long> write = new StripedObject(cluster.Pool, "file").UploadAsync(new MemoryStream(Bytes(4 * ObjectSize, 1)));
        await Assert.ThrowsAsync<ConditionFailedException>(() => write.WaitAsync(Hang.Limit));
        Assert.Equal(0, cluster.Objects.Count);
    }

    [Fact]
    public async Task A_write_given_up_at_its_last_step_may_yet_be_applied_and_is_whole_then()
    {
        await using FakeCluster cluster = new();
        using CancellationTokenSource giveUp = new();
        TaskCompletionSource last = new(TaskCreationOptions.RunContinuationsAsynchronously);
        cluster.Osds[cluster.PrimaryOf("file")].Decide = op =>
        {
            if (!op.IsWrite || op.Object!.Name != "file")
            {
                return Fate.Answer;
            }

            last.SetResult();
            return Fate.ApplyInSilence;
        };
        byte[] file = Bytes(3 * ObjectSize, 1);
        StripedObject striped = new(cluster.Pool, "file");
        Task<long> write = striped.UploadAsync(new MemoryStream(file), cancellationToken: giveUp.Token);
        await last.Task;
        await giveUp.CancelAsync();
        await Assert.ThrowsAnyAsync<OperationCanceledException>(() => write);
        MemoryStream back = new();
        await striped.DownloadToAsync(back);
        Assert.Equal(file, back.ToArray());
    }

    [Fact]
    public async Task Progress_that_throws_when_all_is_done_leaves_the_file_whole()
    {
        await using FakeCluster cluster = new();
        byte[] file = Bytes(3 * ObjectSize, 1);
        StripedObject striped = new(cluster.Pool, "file");
        await Assert.ThrowsAsync<InvalidOperationException>(
            () => striped.UploadAsync(new MemoryStream(file), progress: new Throwing(file.Length)));
        MemoryStream back = new();
        await striped.DownloadToAsync(back);
        Assert.Equal(file, back.ToArray());
    }

    [Fact]
    public async Task Of_two_writers_of_a_new_file_the_last_wins_whole()
    {
        await using FakeCluster cluster = new();
        StripedObject striped = new(cluster.Pool, "file");
        Meanwhile small = new([1, 2, 3], () => striped.UploadAsync(new MemoryStream(Bytes(3 * ObjectSize, 1))));
        await striped.UploadAsync(small);
        MemoryStream back = new();
        await striped.DownloadToAsync(back);
        Assert.Equal([1, 2, 3], back.ToArray());
        Assert.Equal(1, cluster.Objects.Count); // Nothing is left of the other's.
    }

    [Fact]
    public async Task A_removal_that_was_cut_off_is_finished_by_the_next()
    {
        await using FakeCluster cluster = new();
        StripedObject striped = new(cluster.Pool, "file");
        await striped.UploadAsync(new MemoryStream(Bytes(20 * ObjectSize, 1)));
        using CancellationTokenSource stop = new();
        foreach (FakeOsd osd in cluster.Osds)
        {
            osd.Decide = op =>
            {
                if (op.IsWrite)
                {
                    stop.Cancel();
                }

                return Fate.Answer;
            };
        }

        await Assert.ThrowsAnyAsync<OperationCanceledException>(() => striped.RemoveAsync(stop.Token));
        Assert.NotEqual(0, cluster.Objects.Count);
        await striped.RemoveAsync();
        Assert.Equal(0, cluster.Objects.Count);
    }

    [Fact]
    public async Task A_large_plain_object_that_is_replaced_while_it_is_read_is_an_error_and_never_a_mixture()
    {
        await using FakeCluster cluster = new();
        await cluster.Pool.WriteFullAsync("file", Bytes(3 * ObjectSize, 1));
        ReplacingStream replaced = new(() => cluster.Pool.WriteFullAsync("file", Bytes(3 * ObjectSize, 2)));
        CairnException e = await Assert.ThrowsAsync<CairnException>(
            () => new StripedObject(cluster.Pool, "file").DownloadToAsync(replaced));
        Assert.Equal(CairnStatus.VersionMismatch, e.Status);
        Assert.Equal(ErrorCode.ObjectChanged, e.ErrorCode);
    }

    [Fact]
    public async Task A_writer_that_another_overtakes_at_the_last_step_tries_again()
    {
        await using FakeCluster cluster = new();
        FakeOsd primary = cluster.Osds[cluster.PrimaryOf("file")];
        int writes = 0;
        primary.Decide = op =>
        {
            if (op.IsWrite && op.Object!.Name == "file" && ++writes == 1)
            {
                ObjectOp[] other =
                [
                    new WriteFullOp(new byte[ObjectSize]),
                    new SetXattrOp("striper.layout", "1 4194305 4194304 00000000000000ab"u8.ToArray()),
                ];
                cluster.Objects.Apply(new OsdOp(new RequestId(99, 1), op.Pg, op.Object, op.MapEpoch, other), primary.Map!);
            }

            return Fate.Answer;
        };
        byte[] file = Bytes(3 * ObjectSize, 1);
        StripedObject striped = new(cluster.Pool, "file");
        await striped.UploadAsync(new MemoryStream(file));
        Assert.Equal(2, writes);
        MemoryStream back = new();
        await striped.DownloadToAsync(back);
        Assert.Equal(file, back.ToArray());
    }

    /// <summary>Its PG may have forgotten it when it came again: then it is refused for what it did itself.</summary>
    [Theory]
    [InlineData(3 * ObjectSize, 3)]
    [InlineData(100, 1)]
    public async Task A_write_that_was_applied_and_then_refused_keeps_its_pieces_and_no_others(int size, int objects)
    {
        await using FakeCluster cluster = new();
        await new StripedObject(cluster.Pool, "file").UploadAsync(new MemoryStream(Bytes(5 * ObjectSize, 2)));
        int writes = 0;
        cluster.Osds[cluster.PrimaryOf("file")].Decide = op => op.IsWrite && op.Object!.Name == "file"
            && ++writes == 1 ? Fate.ApplyAndRefuse : Fate.Answer;
        byte[] file = Bytes(size, 1);
        StripedObject striped = new(cluster.Pool, "file");
        await striped.UploadAsync(new MemoryStream(file));
        MemoryStream back = new();
        await striped.DownloadToAsync(back);
        Assert.Equal(file, back.ToArray());
        Assert.Equal(objects, cluster.Objects.Count);
    }

    [Fact]
    public async Task A_layout_that_is_written_otherwise_is_not_known()
    {
        await using FakeCluster cluster = new();
        await cluster.Pool.OperateAsync(
            "file", new ObjectOperation().WriteFull(new byte[ObjectSize]).SetXattr(
                "striper.layout", "1 4194305 4194304 00000000000000AB"u8.ToArray()));
        CairnException e = await Assert.ThrowsAsync<CairnException>(() => new StripedObject(cluster.Pool, "file").RemoveAsync());
        Assert.Equal(ErrorCode.UpgradeRequired, e.ErrorCode);
    }

    [Fact]
    public async Task A_write_of_which_nobody_knows_whether_it_was_applied_keeps_its_pieces()
    {
        await using FakeCluster cluster = new();
        byte[] file = Bytes(3 * ObjectSize, 1);
        StripedObject striped = new(cluster.Pool, "file");
        cluster.Osds[cluster.PrimaryOf("file")].Decide = static op => op.IsWrite
            && op.Object!.Name == "file" ? Fate.ApplyAndForget : Fate.Answer;
        CairnException e = await Assert.ThrowsAsync<CairnException>(() => striped.UploadAsync(new MemoryStream(file)));
        Assert.Equal(CairnStatus.OutcomeUnknown, e.Status);
        MemoryStream back = new();
        await striped.DownloadToAsync(back);
        Assert.Equal(file, back.ToArray());
    }

    [Fact]
    public async Task A_first_object_that_does_not_fit_the_layout_is_an_error_and_never_a_mixture()
    {
        await using FakeCluster cluster = new();
        StripedObject striped = new(cluster.Pool, "file");
        await striped.UploadAsync(new MemoryStream(Bytes(3 * ObjectSize, 1)));
        await cluster.Pool.WriteFullAsync("file", new byte[3]);
        MemoryStream back = new();
        CairnException e = await Assert.ThrowsAsync<CairnException>(() => striped.DownloadToAsync(back));
        Assert.Equal(CairnStatus.IoError, e.Status);
        Assert.Equal(0, back.Length);
    }

    [Fact]
    public async Task Reads_that_break_off_give_their_buffers_back()
    {
        await using FakeCluster cluster = new();
        StripedObject striped = new(cluster.Pool, "file");
        await striped.UploadAsync(new MemoryStream(Bytes(10 * ObjectSize, 1)));
        for (int i = 0; i < 20; i++)
        {
            await Assert.ThrowsAsync<InvalidOperationException>(() => striped.DownloadToAsync(Stream.Null, new Throwing(2 * ObjectSize)));
        }

        // What was on its way comes, and goes.
        using CancellationTokenSource limit = new(Hang.Limit);
        while (BufferPool.Shared.MemoryBytes > 2 * BufferPool.Shared.BytesMax)
        {
            limit.Token.ThrowIfCancellationRequested();
            await Task.Yield();
        }
    }

    private static byte[] Bytes(int count, int seed)
    {
        byte[] bytes = new byte[count];
        new Random(seed).NextBytes(bytes);
        return bytes;
    }

    private sealed class Throwing(long at) : IProgress<long>
    {
        private long _done;

        public void Report(long value)
        {
            if (Interlocked.Add(ref _done, value) == at)
            {
                throw new InvalidOperationException("no more to report");
            }
        }
    }

    /// <summary>A source during whose first read something else happens.</summary>
    private sealed class Meanwhile(byte[] bytes, Func<Task> other) : MemoryStream(bytes)
    {
        public override async ValueTask<int> ReadAsync(Memory<byte> buffer, CancellationToken cancellationToken = default)
        {
            if (Position == 0)
            {
                await other();
            }

            return await base.ReadAsync(buffer, cancellationToken);
        }
    }

    private sealed class Unseekable(byte[] bytes) : MemoryStream(bytes)
    {
        public override bool CanSeek => false;

        public override long Length => throw new NotSupportedException();
    }

    private sealed class Breaking(byte[] bytes) : MemoryStream(bytes)
    {
        public override bool CanSeek => false;

        public override ValueTask<int> ReadAsync(Memory<byte> buffer, CancellationToken cancellationToken = default) =>
            Position < Length / 2 ? base.ReadAsync(buffer, cancellationToken) : throw new IOException("the source broke");
    }

    private sealed class ReplacingStream(Func<Task> onWrite) : MemoryStream
    {
        public override async ValueTask WriteAsync(ReadOnlyMemory<byte> buffer, CancellationToken cancellationToken = default) =>
            await onWrite();
    }
}
