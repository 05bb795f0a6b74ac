using Cairn.Client.Tests.Fakes;
using Cairn.Maps;
using Cairn.Messaging.DataPlane;
using Cairn.Objects;
using Cairn.Objects.Operations;

namespace Cairn.Client.Tests.Striping;

public class StripedObjectTests
{
    private const int ObjectSize = StripedObject.ObjectSize;

    /// <summary>Otherwise a writer that has been fenced since that epoch could still overwrite stripes.</summary>
    [Fact]
    public async Task The_context_of_the_stripes_keeps_the_epoch_of_its_parent()
    {
        await using FakeCluster cluster = new();
        PoolContext parent = cluster.Pool.AsOfEpoch(7);

        PoolContext stripes = parent.WithNamespace(StripeNamespace.GetName(parent.Namespace));

        Assert.Equal(7u, stripes.StartEpoch.Value);
    }

    [Theory]
    [InlineData(0)]
    [InlineData(1)]
    [InlineData(ObjectSize - 1)]
    [InlineData(ObjectSize)]
    [InlineData(ObjectSize + 1)]
    [InlineData((3 * ObjectSize) + 12345)]
    public async Task A_file_of_any_size_round_trips(int size)
    {
        await using FakeCluster cluster = new();
        byte[] file = Bytes(size, 1);
        StripedObject striped = new(cluster.Pool, "file");
        foreach (Stream source in (Stream[])[new MemoryStream(file), new UnseekableStream(file)])
        {
            Assert.Equal(size, await striped.UploadAsync(source, new Dictionary<string, byte[]> { ["mode"] = [7] }));
            MemoryStream downloaded = new();
            StripedInfo info = await striped.DownloadToAsync(downloaded);
            Assert.Equal(file, downloaded.ToArray());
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
    public async Task A_file_within_the_plain_limit_is_stored_as_one_object_that_any_client_can_read(
        int size,
        int objects
    )
    {
        await using FakeCluster cluster = new();
        byte[] file = Bytes(size, 1);
        StripedObject stored = new(cluster.Pool, "file") { PlainBytesMax = 3 * ObjectSize };
        foreach (Stream source in (Stream[])[new MemoryStream(file), new UnseekableStream(file)])
        {
            await new StripedObject(cluster.Pool, "file").UploadAsync(new MemoryStream(Bytes(6 * ObjectSize, 2)));
            Assert.Equal(size, await stored.UploadAsync(source));
            Assert.Equal(objects, cluster.Objects.Count);
            MemoryStream downloaded = new();
            Assert.Equal(objects, (await stored.DownloadToAsync(downloaded)).ObjectCount);
            Assert.Equal(file, downloaded.ToArray());
            if (objects == 1)
            {
                Assert.Equal(file, await cluster.Pool.ReadAsync("file"));
            }
            else
            {
                await Assert.ThrowsAsync<StripedFileException>(() => cluster.Pool.ReadAsync("file"));
            }
        }
    }

    [Fact]
    public async Task A_file_that_the_cluster_rejects_as_one_object_is_striped()
    {
        await using FakeCluster cluster = new();
        cluster.Osds[cluster.GetPrimary("file")].ChooseAction = static op =>
            op.Steps.Sum(static s => s is WriteOp w ? w.Data.Length : 0) > ObjectSize
                ? FakeOsdAction.RejectAsTooLarge
                : FakeOsdAction.Reply;
        byte[] file = Bytes((3 * ObjectSize) + 5, 1);
        StripedObject stored = new(cluster.Pool, "file") { PlainBytesMax = StripedObject.PlainBytesLimit };
        Assert.Equal(file.Length, await stored.UploadAsync(new MemoryStream(file)));
        MemoryStream downloaded = new();
        Assert.Equal(4, (await stored.DownloadToAsync(downloaded)).ObjectCount);
        Assert.Equal(file, downloaded.ToArray());
    }

    /// <summary>Reads ranges of large files, as web servers and media players do.</summary>
    [Theory]
    [InlineData(3 * ObjectSize, false)]
    [InlineData((3 * ObjectSize) + 12345, true)]
    public async Task Any_range_of_a_file_can_be_read(int size, bool isStriped)
    {
        await using FakeCluster cluster = new();
        byte[] file = Bytes(size, 1);
        await new StripedObject(cluster.Pool, "file")
        {
            PlainBytesMax = isStriped ? ObjectSize : StripedObject.PlainBytesLimit,
        }.UploadAsync(new MemoryStream(file));
        await using Stream stream = await new StripedObject(cluster.Pool, "file").OpenReadAsync();
        Assert.Equal(size, stream.Length);
        foreach (
            (long from, int count) in ((long, int)[])
                [(0, 10), (ObjectSize - 3, 100), (size - 5, 100), (77, 2 * ObjectSize), (size, 1), (size + 9L, 1)]
        )
        {
            stream.Position = from;
            byte[] part = new byte[count];
            int read = await stream.ReadAtLeastAsync(part, count, throwOnEndOfStream: false);
            Assert.Equal(file[(int)Math.Min(from, size)..(int)Math.Min(from + count, size)], part[..read]);
        }

        stream.Seek(0, SeekOrigin.Begin);
        MemoryStream all = new();
        stream.CopyTo(all); // Uses blocking reads and read-ahead.
        Assert.Equal(file, all.ToArray());
    }

    [Theory]
    [InlineData(ObjectSize)]
    [InlineData(3 * ObjectSize)]
    public async Task A_stream_fails_once_its_file_is_replaced(int size)
    {
        await using FakeCluster cluster = new();
        StripedObject striped = new(cluster.Pool, "file");
        await striped.UploadAsync(new MemoryStream(Bytes(size, 1)));
        await using Stream stream = await striped.OpenReadAsync();
        await striped.UploadAsync(new MemoryStream(Bytes(size, 2)));
        CairnException e = await Assert.ThrowsAsync<CairnException>(() =>
            stream.ReadExactlyAsync(new byte[10]).AsTask()
        );
        Assert.Equal(ErrorCode.ObjectChanged, e.ErrorCode);
    }

    /// <summary>Otherwise a small file could be stored under a name with which it could never grow.</summary>
    [Fact]
    public async Task The_name_length_limit_is_the_same_for_files_of_all_sizes()
    {
        await using FakeCluster cluster = new();
        foreach (int size in (int[])[1, 2 * ObjectSize])
        {
            await StoreAsync(cluster.Pool.WithNamespace(new string('n', 248)), new string('f', 2022), size);
            CairnException name = await Assert.ThrowsAsync<CairnException>(() =>
                StoreAsync(cluster.Pool, new string('f', 2023), size)
            );
            CairnException nspace = await Assert.ThrowsAsync<CairnException>(() =>
                StoreAsync(cluster.Pool.WithNamespace(new string('n', 249)), "f", size)
            );
            Assert.Equal((CairnStatus.NameTooLong, CairnStatus.NameTooLong), (name.Status, nspace.Status));
        }

        static Task StoreAsync(PoolContext pool, string name, int size) =>
            new StripedObject(pool, name).UploadAsync(new MemoryStream(new byte[size]));
    }

    [Fact]
    public async Task The_layout_xattr_cannot_be_set_by_the_caller()
    {
        await using FakeCluster cluster = new();
        await new StripedObject(cluster.Pool, "a").UploadAsync(new MemoryStream(Bytes(2 * ObjectSize, 1)));
        IReadOnlyDictionary<string, byte[]> xattrs = await cluster.Pool.GetXattrsAsync("a");
        StripedObject copy = new(cluster.Pool, "b");
        MemoryStream file = new(Bytes(2 * ObjectSize, 1));
        CairnException e = await Assert.ThrowsAsync<CairnException>(() => copy.UploadAsync(file, xattrs));
        Assert.Equal(CairnStatus.InvalidArgument, e.Status);
        Assert.Equal(2, cluster.Objects.Count);
        await Assert.ThrowsAsync<CairnException>(() => cluster.Pool.RemoveXattrAsync("a", "striper.layout"));
        await Assert.ThrowsAsync<CairnException>(() =>
            cluster.Pool.SetXattrAsync("b", "striper.layout", xattrs["striper.layout"])
        );
    }

    [Fact]
    public async Task Appends_that_are_not_awaited_are_applied_in_order()
    {
        await using FakeCluster cluster = new();
        StripedObject striped = new(cluster.Pool, "file");
        byte[] expected = Bytes(40, 1);
        await Task.WhenAll(expected.Select(b => striped.AppendAsync(new[] { b })));
        Assert.Equal(expected, await cluster.Pool.ReadAsync("file"));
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
    public async Task A_file_that_changes_during_a_read_causes_an_error_and_never_mixed_data()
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
    public async Task A_failing_source_leaves_the_old_file_and_no_pieces()
    {
        await using FakeCluster cluster = new();
        StripedObject striped = new(cluster.Pool, "file");
        await striped.UploadAsync(new MemoryStream([1, 2, 3]));
        await Assert.ThrowsAsync<IOException>(() => striped.UploadAsync(new FailingStream(Bytes(3 * ObjectSize, 1))));
        Assert.Equal(1, cluster.Objects.Count);
        MemoryStream downloaded = new();
        await striped.DownloadToAsync(downloaded);
        Assert.Equal([1, 2, 3], downloaded.ToArray());
    }

    /// <summary>The PG of another piece is not serving, possibly for days.</summary>
    [Fact]
    public async Task A_rejected_piece_fails_the_write_even_if_another_piece_has_no_reply()
    {
        await using FakeCluster cluster = new();
        int pieces = 0;
        foreach (FakeOsd osd in cluster.Osds)
        {
            osd.ChooseAction = op =>
            {
                if (op.Steps[0] is not WriteFullOp)
                {
                    return FakeOsdAction.Reply;
                }

                int piece = Interlocked.Increment(ref pieces);
                return piece == 1 ? FakeOsdAction.Ignore : FakeOsdAction.ApplyAndReject;
            };
        }

        Task<long> write = new StripedObject(cluster.Pool, "file").UploadAsync(
            new MemoryStream(Bytes(4 * ObjectSize, 1))
        );
        await Assert.ThrowsAsync<ConditionFailedException>(() => write.WaitAsync(Hang.Limit));
        Assert.Equal(0, cluster.Objects.Count);
    }

    [Fact]
    public async Task A_write_canceled_at_its_last_step_may_still_be_applied_and_is_then_complete()
    {
        await using FakeCluster cluster = new();
        using CancellationTokenSource cancel = new();
        TaskCompletionSource last = new(TaskCreationOptions.RunContinuationsAsynchronously);
        cluster.Osds[cluster.GetPrimary("file")].ChooseAction = op =>
        {
            if (!op.IsWrite || op.Object!.Name != "file")
            {
                return FakeOsdAction.Reply;
            }

            last.SetResult();
            return FakeOsdAction.ApplyWithoutReply;
        };
        byte[] file = Bytes(3 * ObjectSize, 1);
        StripedObject striped = new(cluster.Pool, "file");
        Task<long> write = striped.UploadAsync(new MemoryStream(file), cancellationToken: cancel.Token);
        await last.Task;
        await cancel.CancelAsync();
        await Assert.ThrowsAnyAsync<OperationCanceledException>(() => write);
        MemoryStream downloaded = new();
        await striped.DownloadToAsync(downloaded);
        Assert.Equal(file, downloaded.ToArray());
    }

    [Fact]
    public async Task A_progress_callback_that_throws_at_the_end_leaves_the_file_intact()
    {
        await using FakeCluster cluster = new();
        byte[] file = Bytes(3 * ObjectSize, 1);
        StripedObject striped = new(cluster.Pool, "file");
        await Assert.ThrowsAsync<InvalidOperationException>(() =>
            striped.UploadAsync(new MemoryStream(file), progress: new ThrowingProgress(file.Length))
        );
        MemoryStream downloaded = new();
        await striped.DownloadToAsync(downloaded);
        Assert.Equal(file, downloaded.ToArray());
    }

    [Fact]
    public async Task The_last_of_two_writers_of_a_new_file_wins_completely()
    {
        await using FakeCluster cluster = new();
        StripedObject striped = new(cluster.Pool, "file");
        InterleavingStream small = new([1, 2, 3], () =>
            striped.UploadAsync(new MemoryStream(Bytes(3 * ObjectSize, 1)))
        );
        await striped.UploadAsync(small);
        MemoryStream downloaded = new();
        await striped.DownloadToAsync(downloaded);
        Assert.Equal([1, 2, 3], downloaded.ToArray());
        Assert.Equal(1, cluster.Objects.Count); // Nothing remains of the other writer's file.
    }

    [Fact]
    public async Task An_interrupted_removal_is_completed_by_the_next_one()
    {
        await using FakeCluster cluster = new();
        StripedObject striped = new(cluster.Pool, "file");
        await striped.UploadAsync(new MemoryStream(Bytes(20 * ObjectSize, 1)));
        using CancellationTokenSource stop = new();
        foreach (FakeOsd osd in cluster.Osds)
        {
            osd.ChooseAction = op =>
            {
                if (op.IsWrite)
                {
                    stop.Cancel();
                }

                return FakeOsdAction.Reply;
            };
        }

        await Assert.ThrowsAnyAsync<OperationCanceledException>(() => striped.RemoveAsync(stop.Token));
        Assert.NotEqual(0, cluster.Objects.Count);
        await striped.RemoveAsync();
        Assert.Equal(0, cluster.Objects.Count);
    }

    [Fact]
    public async Task A_large_plain_object_replaced_during_a_read_causes_an_error_and_never_mixed_data()
    {
        await using FakeCluster cluster = new();
        await cluster.Pool.WriteFullAsync("file", Bytes(3 * ObjectSize, 1));
        ReplacingStream replaced = new(() => cluster.Pool.WriteFullAsync("file", Bytes(3 * ObjectSize, 2)));
        CairnException e = await Assert.ThrowsAsync<CairnException>(() =>
            new StripedObject(cluster.Pool, "file").DownloadToAsync(replaced)
        );
        Assert.Equal(CairnStatus.VersionMismatch, e.Status);
        Assert.Equal(ErrorCode.ObjectChanged, e.ErrorCode);
    }

    [Fact]
    public async Task A_writer_that_is_overtaken_at_the_last_step_retries()
    {
        await using FakeCluster cluster = new();
        FakeOsd primary = cluster.Osds[cluster.GetPrimary("file")];
        int writes = 0;
        primary.ChooseAction = op =>
        {
            if (op.IsWrite && op.Object!.Name == "file" && ++writes == 1)
            {
                ObjectOp[] other =
                [
                    new WriteFullOp(new byte[ObjectSize]),
                    new SetXattrOp("striper.layout", "1 4194305 4194304 00000000000000ab"u8.ToArray()),
                ];
                cluster.Objects.Apply(
                    new OsdOp(new RequestId(99, 1), op.Pg, op.Object, op.MapEpoch, other),
                    primary.Map!
                );
            }

            return FakeOsdAction.Reply;
        };
        byte[] file = Bytes(3 * ObjectSize, 1);
        StripedObject striped = new(cluster.Pool, "file");
        await striped.UploadAsync(new MemoryStream(file));
        Assert.Equal(2, writes);
        MemoryStream downloaded = new();
        await striped.DownloadToAsync(downloaded);
        Assert.Equal(file, downloaded.ToArray());
    }

    /// <summary>
    /// By the time it is resent, its PG may no longer remember it. It is then rejected because of its own earlier
    /// effect.
    /// </summary>
    [Theory]
    [InlineData(3 * ObjectSize, 3)]
    [InlineData(100, 1)]
    public async Task A_write_that_was_applied_and_then_rejected_keeps_only_its_own_pieces(int size, int objects)
    {
        await using FakeCluster cluster = new();
        await new StripedObject(cluster.Pool, "file").UploadAsync(new MemoryStream(Bytes(5 * ObjectSize, 2)));
        int writes = 0;
        cluster.Osds[cluster.GetPrimary("file")].ChooseAction = op =>
            op.IsWrite && op.Object!.Name == "file" && ++writes == 1
                ? FakeOsdAction.ApplyAndReject
                : FakeOsdAction.Reply;
        byte[] file = Bytes(size, 1);
        StripedObject striped = new(cluster.Pool, "file");
        await striped.UploadAsync(new MemoryStream(file));
        MemoryStream downloaded = new();
        await striped.DownloadToAsync(downloaded);
        Assert.Equal(file, downloaded.ToArray());
        Assert.Equal(objects, cluster.Objects.Count);
    }

    [Fact]
    public async Task A_layout_in_a_noncanonical_encoding_is_rejected()
    {
        await using FakeCluster cluster = new();
        await cluster.Pool.OperateAsync(
            "file",
            new ObjectOperation()
                .WriteFull(new byte[ObjectSize])
                .SetXattr("striper.layout", "1 4194305 4194304 00000000000000AB"u8.ToArray())
        );
        CairnException e = await Assert.ThrowsAsync<CairnException>(() =>
            new StripedObject(cluster.Pool, "file").RemoveAsync()
        );
        Assert.Equal(ErrorCode.UpgradeRequired, e.ErrorCode);
    }

    [Fact]
    public async Task An_upload_above_a_small_limit_for_plain_objects_returns_its_real_size()
    {
        await using FakeCluster cluster = new();
        byte[] file = Bytes(ObjectSize / 2, 1);
        StripedObject striped = new(cluster.Pool, "file") { PlainBytesMax = ObjectSize / 4 };

        Assert.Equal(file.Length, await striped.UploadAsync(new MemoryStream(file)));

        MemoryStream downloaded = new();
        await striped.DownloadToAsync(downloaded);
        Assert.Equal(file, downloaded.ToArray());
    }

    [Fact]
    public async Task A_write_with_an_unknown_outcome_keeps_its_pieces()
    {
        await using FakeCluster cluster = new();
        byte[] file = Bytes(3 * ObjectSize, 1);
        StripedObject striped = new(cluster.Pool, "file");
        cluster.Osds[cluster.GetPrimary("file")].ChooseAction = static op =>
            op.IsWrite && op.Object!.Name == "file" ? FakeOsdAction.ApplyWithUnknownOutcome : FakeOsdAction.Reply;
        CairnException e = await Assert.ThrowsAsync<CairnException>(() => striped.UploadAsync(new MemoryStream(file)));
        Assert.Equal(CairnStatus.OutcomeUnknown, e.Status);
        MemoryStream downloaded = new();
        await striped.DownloadToAsync(downloaded);
        Assert.Equal(file, downloaded.ToArray());
    }

    [Fact]
    public async Task A_commit_that_is_applied_after_it_has_failed_with_an_unknown_outcome_finds_its_pieces()
    {
        await using FakeCluster cluster = new();
        FakeOsd primary = cluster.Osds[cluster.GetPrimary("file")];
        OsdOp? commit = null;
        primary.ChooseAction = op =>
        {
            if (!op.IsWrite || op.Object!.Name != "file")
            {
                return FakeOsdAction.Reply;
            }

            commit = new OsdOp(op.Id, op.Pg, op.Object, op.MapEpoch, [.. op.Steps.Select(CopyBorrowedBytes)]);
            return FakeOsdAction.FailWithUnknownOutcome;
        };
        byte[] file = Bytes(3 * ObjectSize, 1);
        StripedObject striped = new(cluster.Pool, "file");
        await Assert.ThrowsAsync<CairnException>(() => striped.UploadAsync(new MemoryStream(file)));

        Assert.Equal(OpStatus.Ok, cluster.Objects.Apply(commit!, primary.Map!).Status);

        MemoryStream downloaded = new();
        await striped.DownloadToAsync(downloaded);
        Assert.Equal(file, downloaded.ToArray());

        static ObjectOp CopyBorrowedBytes(ObjectOp step) =>
            step switch
            {
                WriteFullOp write => new WriteFullOp(write.Data.ToArray()),
                SetXattrOp xattr => new SetXattrOp(xattr.Name, xattr.Value.ToArray()),
                _ => step,
            };
    }

    [Fact]
    public async Task A_first_object_that_does_not_match_the_layout_causes_an_error_and_never_mixed_data()
    {
        await using FakeCluster cluster = new();
        StripedObject striped = new(cluster.Pool, "file");
        await striped.UploadAsync(new MemoryStream(Bytes(3 * ObjectSize, 1)));
        byte[]? layout = await cluster.Pool.GetXattrAsync("file", "striper.layout");
        await cluster.Pool.OperateAsync(
            "file",
            new ObjectOperation().WriteFull(new byte[3]).SetXattr("striper.layout", layout)
        );
        MemoryStream downloaded = new();
        CairnException e = await Assert.ThrowsAsync<CairnException>(() => striped.DownloadToAsync(downloaded));
        Assert.Equal(CairnStatus.IoError, e.Status);
        Assert.Equal(0, downloaded.Length);
    }

    [Fact]
    public async Task Aborted_reads_return_their_buffers()
    {
        await using FakeCluster cluster = new();
        StripedObject striped = new(cluster.Pool, "file");
        await striped.UploadAsync(new MemoryStream(Bytes(10 * ObjectSize, 1)));
        for (int i = 0; i < 20; i++)
        {
            await Assert.ThrowsAsync<InvalidOperationException>(() =>
                striped.DownloadToAsync(Stream.Null, new ThrowingProgress(2 * ObjectSize))
            );
        }

        // Wait for the reads that were in flight to arrive and be released.
        using CancellationTokenSource limit = new(Hang.Limit);
        while (BufferPool.Shared.MemoryBytes > 2 * BufferPool.Shared.MaxBytes)
        {
            limit.Token.ThrowIfCancellationRequested();
            await Task.Yield();
        }
    }

    private static byte[] Bytes(int count, int seed)
    {
        byte[] bytes = new byte[count];

        // A seeded generator is slow, so one block is repeated. Its length is prime, so that no two stripe units are
        // equal.
        byte[] block = new byte[65_521];
        new Random(seed).NextBytes(block);
        for (int offset = 0; offset < count; offset += block.Length)
        {
            int length = Math.Min(block.Length, count - offset);
            Array.Copy(block, 0, bytes, offset, length);
        }

        return bytes;
    }

    private sealed class ThrowingProgress(long at) : IProgress<long>
    {
        private long _done;

        public void Report(long value)
        {
            if (Interlocked.Add(ref _done, value) == at)
            {
                throw new InvalidOperationException("simulated progress failure");
            }
        }
    }

    /// <summary>A source stream that runs another operation during its first read.</summary>
    private sealed class InterleavingStream(byte[] bytes, Func<Task> other) : MemoryStream(bytes)
    {
        public override async ValueTask<int> ReadAsync(
            Memory<byte> buffer,
            CancellationToken cancellationToken = default
        )
        {
            if (Position == 0)
            {
                await other();
            }

            return await base.ReadAsync(buffer, cancellationToken);
        }
    }

    private sealed class UnseekableStream(byte[] bytes) : MemoryStream(bytes)
    {
        public override bool CanSeek => false;

        public override long Length => throw new NotSupportedException();
    }

    private sealed class FailingStream(byte[] bytes) : MemoryStream(bytes)
    {
        public override bool CanSeek => false;

        public override ValueTask<int> ReadAsync(Memory<byte> buffer, CancellationToken cancellationToken = default) =>
            Position < Length / 2
                ? base.ReadAsync(buffer, cancellationToken)
                : throw new IOException("simulated read failure");
    }

    private sealed class ReplacingStream(Func<Task> onWrite) : MemoryStream
    {
        public override async ValueTask WriteAsync(
            ReadOnlyMemory<byte> buffer,
            CancellationToken cancellationToken = default
        ) => await onWrite();
    }
}
