using Cairn.Common;
using Cairn.Volumes.Copying;
using CsCheck;

namespace Cairn.Volumes.Tests.Copying;

public sealed class CopyEngineTests
{
    private static readonly Gen<(int Seed, bool IsOrdered)> Copies = Gen.Select(Gen.Int, Gen.Bool);

    [Fact]
    public void A_copy_keeps_to_its_window_and_order_and_reports_only_what_is_stored() =>
        Copies.Sample(
            static (seed, isOrdered) =>
            {
                ScheduledCopy copy = new(seed, isOrdered);
                AssertSucceeded(copy.Run());
                copy.AssertCopied();
            },
            iter: 500
        );

    [Theory]
    [InlineData(false)]
    [InlineData(true)]
    public void A_copy_uses_its_whole_window(bool isOrdered)
    {
        ScheduledCopy[] copies = [.. Enumerable.Range(0, 100).Select(seed => new ScheduledCopy(seed, isOrdered))];
        Assert.All(copies, static copy => AssertSucceeded(copy.Run()));

        // A slow listing can keep the window from filling.
        int possible = copies.Count(static copy => copy.HasEnoughBatches);
        Assert.InRange(copies.Count(static copy => copy.HasFilledWindow), possible * 3 / 4, possible);
    }

    [Fact]
    public void A_failure_at_any_step_is_reported_after_the_other_steps_and_the_copy_can_be_resumed() =>
        Copies.Sample(
            static (seed, isOrdered) =>
            {
                for (int step = 0; ; step++)
                {
                    ScheduledCopy copy = new(seed, isOrdered);
                    Task failed = copy.Run(failAt: step);
                    if (failed.IsCompletedSuccessfully)
                    {
                        copy.AssertCopied();
                        return;
                    }

                    Assert.Equal($"step {step}", failed.Exception?.InnerException?.Message);
                    Assert.False(copy.IsCompleted);
                    AssertSucceeded(copy.Run());
                    copy.AssertCopied();
                }
            },
            iter: 40
        );

    [Fact]
    public void A_cancellation_at_any_step_waits_for_the_other_steps_and_the_copy_can_be_resumed() =>
        Copies.Sample(
            static (seed, isOrdered) =>
            {
                for (int step = 0; ; step++)
                {
                    ScheduledCopy copy = new(seed, isOrdered);
                    Task canceled = copy.Run(cancelAt: step);
                    if (canceled.IsCompletedSuccessfully)
                    {
                        copy.AssertCopied();
                        return;
                    }

                    Assert.True(canceled.IsCanceled, $"{canceled.Exception}");
                    AssertSucceeded(copy.Run());
                    copy.AssertCopied();
                }
            },
            iter: 40
        );

    [Fact]
    public void A_failure_ends_a_blocked_read_and_a_blocked_write_that_can_be_abandoned() =>
        Simulate(async world =>
        {
            Task outage = world.DelayAsync(60);
            BatchReader blockedRead = (_, token) => outage.WaitAsync(token);
            ExtentBatch unread = new([new VolumeExtent(0, Block, IsData: true)]) { Read = blockedRead };
            ExtentBatch unwritten = ExtentBatch.FromZeros(Block, Block);
            ExtentBatch failing = ExtentBatch.FromZeros(2 * Block, Block);
            ExtentBatch[] batches = [unread, unwritten, failing];
            ExtentSource source = new(3 * Block, Window: 3, _ => batches.ToAsyncEnumerable());
            FailingSink sink = new(failing.Offset, outage);

            await Assert.ThrowsAsync<IOException>(() => new CopyEngine().RunAsync(source, sink, default));

            Assert.False(outage.IsCompleted);
        });

    [Fact]
    public void Overlapping_batches_are_applied_in_order_and_no_offset_is_complete_before_the_end() =>
        Simulate(async world =>
        {
            await using Volume volume = await world.CreateAsync(2 * Block);
            ExtentBatch[] batches =
            [
                ExtentBatch.FromData(0, Bytes(1, 2 * Block)),
                ExtentBatch.FromZeros(0, 2 * Block),
                ExtentBatch.FromData(0, Bytes(2, Block)),
            ];
            ExtentSource source = new(volume.Size, Window: 3, _ => batches.ToAsyncEnumerable());
            Recorder progress = new();

            await new CopyEngine(progress).RunAsync(
                source with
                {
                    IsAscending = false,
                },
                new VolumeSink(volume),
                default
            );

            AssertBytes([.. Bytes(2, Block), .. Bytes(0, Block)], await ReadAllAsync(volume));
            Assert.Equal([0, 0, 0, volume.Size], progress.Select(static p => p.CompletedOffset));
            await Assert.ThrowsAsync<InvariantException>(() =>
                new CopyEngine().RunAsync(source, new VolumeSink(volume), default)
            );
        });

    [Fact]
    public void A_snapshot_and_a_list_of_objects_are_copied_from_the_start_offset_on() =>
        Simulate(async world =>
        {
            await world.CreateWithSnapshotAsync(objects: 3);
            await using Volume snapshot = await world.Pool.Snapshots.OpenAsync("v", "s");
            await using Volume volume = await world.Pool.OpenAsync("v");
            Recorder progress = new();
            CopyEngine engine = new(progress);

            ExtentSource rest = SnapshotSource.InBatches(snapshot, since: null, startOffset: ObjectSize);
            await engine.RunAsync(rest, new VolumeSink(volume), default);
            AssertBytes([.. Bytes(2, ObjectSize), .. Bytes(1, 2 * ObjectSize)], await ReadAllAsync(volume));

            long[] all = [0, 1, 2];
            ObjectCopy objects = new(volume, _ => all.ToAsyncEnumerable(), n => WriteAsync(volume, n * ObjectSize, 9))
            {
                StartOffset = 2 * ObjectSize,
            };
            await objects.RunAsync(engine, window: 1, default);
            byte[] content = await ReadAllAsync(volume);
            AssertBytes([2, 1, 9], [.. all.Select(n => content[n * ObjectSize])]);
            Assert.Equal(new CopyProgress(3 * ObjectSize, volume.Size, volume.Size), progress[^1]);
        });

    [Fact]
    public void Paced_reads_run_one_at_a_time_with_their_pauses() =>
        Simulate(async world =>
        {
            await using Volume volume = await world.CreateAsync(3 * Block);
            TimeProvider time = world.Process.Time;
            long start = time.GetTimestamp();
            List<double> readTimes = [];
            BatchReader read = (buffer, _) =>
            {
                readTimes.Add(Math.Round(time.GetElapsedTime(start).TotalSeconds, 1));
                buffer.Span.Clear();
                return world.DelayAsync(0.1);
            };
            IEnumerable<ExtentBatch> batches = Enumerable
                .Range(0, 3)
                .Select(i => new ExtentBatch([new VolumeExtent(i * Block, Block, IsData: true)]) { Read = read });
            ExtentSource source = new(volume.Size, Window: 3, _ => batches.ToAsyncEnumerable());

            await new CopyEngine(pacer: new Pacer(20, time)).RunAsync(source, new VolumeSink(volume), default);

            Assert.Equal([0, 0.5, 1], readTimes);
        });

    [Fact]
    public void Steps_never_exceed_their_share_and_never_pause_longer_than_it_requires() =>
        Gen.Select(Gen.Int[1, 99], Gen.OneOf(Gen.Int[0, 3], Gen.Int[0, 3000]).Array[1, 30])
            .Sample(
                static (percent, durationsMs) =>
                {
                    PaceSchedule schedule = new(percent, PauseEnd: TimeSpan.Zero);
                    TimeSpan now = TimeSpan.Zero;
                    TimeSpan owed = TimeSpan.Zero;
                    foreach (int durationMs in durationsMs)
                    {
                        TimeSpan delay = schedule.GetDelay(now);
                        owed -= delay;
                        Assert.InRange(owed, TimeSpan.Zero, PaceSchedule.MinPause);

                        TimeSpan started = now + delay;
                        now = started + TimeSpan.FromMilliseconds(durationMs);
                        schedule = schedule.AfterStep(started, now);
                        owed += TimeSpan.FromMilliseconds(Math.Min(durationMs, 1000)) * (100 - percent) / percent;
                    }
                }
            );

    [Fact]
    public void The_ranges_of_data_omit_exactly_the_long_runs_of_zero_blocks_and_those_at_the_ends() =>
        Gen.Select(Gen.Bool.Array[1, 24], Gen.Int[1, 4], Gen.Int[1, Block], Gen.Int[0, Block])
            .Sample(
                static (hasData, gapBlocks, lastBlockBytes, position) =>
                {
                    byte[] data = new byte[((hasData.Length - 1) * Block) + lastBlockBytes];
                    List<Range> expected = [];
                    foreach (int start in hasData.Index().Where(static b => b.Item).Select(static b => b.Index * Block))
                    {
                        int end = Math.Min(data.Length, start + Block);
                        data[Math.Min(start + position, end - 1)] = 1;
                        if (expected.Count > 0 && start - expected[^1].End.Value < gapBlocks * Block)
                        {
                            expected[^1] = expected[^1].Start..end;
                        }
                        else
                        {
                            expected.Add(start..end);
                        }
                    }

                    Assert.Equal(expected, ZeroBlocks.FindData(data, gapBlocks * Block));
                    List<Range> whole = expected.Count == 0 ? [] : [expected[0].Start..expected[^1].End];
                    Assert.Equal(whole, ZeroBlocks.FindData(data, ZeroBlocks.NoGaps));
                },
                iter: 300
            );

    [Theory]
    [InlineData(false)]
    [InlineData(true)]
    public void A_raw_image_has_zeros_in_its_holes_and_an_import_restores_the_holes(bool overwrites) =>
        Simulate(async world =>
        {
            await using Volume volume = await world.CreateAsync(4 * ObjectSize);
            await volume.WriteAsync(ObjectSize, Bytes(1, Block));
            using MemoryStream image = new();
            image.Write(Bytes(9, overwrites ? 4 * ObjectSize : 0));
            image.Position = 0;
            Recorder progress = new();

            await world.Pool.Transfer.ExportAsync("v", image, progress: progress);

            Assert.Equal(await ReadAllAsync(volume), image.ToArray());
            Assert.Equal(overwrites ? ObjectSize : ObjectSize + Block, progress[0].CompletedOffset);
            image.Position = 0;
            await using Volume copy = await world.Pool.OpenAsync(await world.Pool.Transfer.ImportAsync("c", image));
            VolumeExtent stored = Assert.Single(await copy.MapChangesAsync(null, 0, copy.Size).ToArrayAsync());
            Assert.Equal(new VolumeExtent(ObjectSize, Block, IsData: true), stored);
        });

    private static void AssertSucceeded(Task copying) =>
        Assert.True(copying.IsCompletedSuccessfully, $"{copying.Exception}");

    /// <summary>Fails the write at one offset, and blocks all others until an outage has ended.</summary>
    private sealed class FailingSink(long failingOffset, Task outage) : IExtentSink
    {
        public bool IsOrdered => false;

        public bool CanAbandonWrites => true;

        public Task WriteAsync(ExtentBatch batch, CancellationToken token)
        {
            if (batch.Offset == failingOffset)
            {
                throw new IOException("full");
            }

            return outage.WaitAsync(token);
        }

        public Task CompleteAsync(long size, CancellationToken token) => Task.CompletedTask;
    }

    private sealed class Recorder : List<CopyProgress>, IProgress<CopyProgress>
    {
        public void Report(CopyProgress value) => Add(value);
    }
}
