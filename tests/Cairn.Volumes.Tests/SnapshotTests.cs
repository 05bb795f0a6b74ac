using System.Globalization;
using Cairn.Objects.Operations;

namespace Cairn.Volumes.Tests;

public sealed class SnapshotTests
{
    private const int Objects = 4;

    /// <summary>
    /// Under any sequence of operations on a volume and its descendant clones, each snapshot keeps its contents, and
    /// applying the diff between two snapshots turns one into the other.
    /// </summary>
    [Fact]
    public void Every_snapshot_preserves_the_contents_of_its_volume()
    {
        int seeds = int.Parse(
            Environment.GetEnvironmentVariable("CAIRN_VOLUME_SEEDS") ?? "12",
            CultureInfo.InvariantCulture
        );
        for (int seed = 0; seed < seeds; seed++)
        {
            Simulate(
                async world =>
                {
                    RandomScenario randomScenario = new(world, new Random(seed));
                    try
                    {
                        await randomScenario.RunAsync(steps: 40);
                    }
                    catch (Exception e)
                    {
                        throw new InvalidOperationException(
                            $"seed {seed}, after: {string.Join("; ", randomScenario.History)}",
                            e
                        );
                    }
                },
                seed
            );
        }
    }

    [Fact]
    public void Snapshots_can_be_found_by_name_by_ID_and_by_time() =>
        Simulate(async world =>
        {
            await using Volume volume = await world.CreateAsync(ObjectSize);
            VolumeSnapshot first = await world.Pool.Snapshots.CreateAsync("v", "first");
            DateTimeOffset between = world.Process.Time.GetUtcNow().AddSeconds(5);
            await world.DelayAsync(10);
            VolumeSnapshot second = await world.Pool.Snapshots.CreateAsync("v");
            Assert.Equal(("data/v@first", $"data/v@{second.Id}"), (first.ToString(), second.ToString()));
            Assert.Equal([first, second], await world.Pool.Snapshots.ListAsync("v"));
            Assert.Equal(first, await world.Pool.Snapshots.GetAsync("v", $"{first.Id}"));
            Assert.Equal(first, await world.Pool.Snapshots.FindAsync("v", between));
            await Assert.ThrowsAsync<VolumeNotFoundException>(() =>
                world.Pool.Snapshots.FindAsync("v", between.AddHours(-1))
            );
            await Assert.ThrowsAsync<VolumeExistsException>(() => world.Pool.Snapshots.CreateAsync("v", "first"));
            await Assert.ThrowsAsync<VolumeException>(() => world.Pool.Snapshots.CreateAsync("v", "17"));

            await world.Pool.Snapshots.RemoveAsync("v", ["first"]);
            await Assert.ThrowsAsync<VolumeNotFoundException>(() => world.Pool.Snapshots.OpenAsync("v", "first"));
            await world.Pool.Snapshots.CreateAsync("v", "first");
        });

    [Fact]
    public void A_snapshot_cannot_be_removed_until_its_clone_is_flattened() =>
        Simulate(async world =>
        {
            await world.CreateFilledAsync(7, Objects);
            await world.Pool.Snapshots.CreateAsync("v", "s");
            await world.Pool.Clones.CreateAsync("v", "s", "c");
            VolumeException error = await Assert.ThrowsAsync<VolumeException>(() =>
                world.Pool.Snapshots.RemoveAsync("v", ["s"])
            );
            Assert.Contains("data/c", error.Message, StringComparison.Ordinal);
            await Assert.ThrowsAsync<VolumeException>(() => world.Pool.RemoveAsync("v"));
            Assert.Equal("data/v@s", (await world.Pool.GetAsync("c")).Origin);

            await world.Pool.Clones.FlattenAsync("c");
            Assert.False((await world.Pool.GetAsync("c")).IsClone);
            await world.Pool.Snapshots.RemoveAsync("v", ["s"]);
            await world.Pool.RemoveAsync("v");
            Assert.Equal(Bytes(7, ObjectSize * Objects), await world.ReadAsync("c"));
        });

    /// <summary>
    /// An old snapshot of a clone always needs the parent, regardless of what happens to the clone and its newer
    /// snapshots.
    /// </summary>
    [Fact]
    public void The_parent_overlap_of_an_old_snapshot_survives_the_removal_of_newer_snapshots() =>
        Simulate(async world =>
        {
            await world.CreateFilledAsync(7, Objects);
            await world.Pool.Snapshots.CreateAsync("v", "g");
            await world.Pool.Clones.CreateAsync("v", "g", "c");
            await world.Pool.Snapshots.CreateAsync("c", "a");
            await world.Pool.Clones.FlattenAsync("c");
            VolumeSnapshot before = (await world.Pool.Snapshots.RestoreAsync("c", "a"))!;
            await world.Pool.Snapshots.CreateAsync("c", "b");
            await world.Pool.Clones.FlattenAsync("c");
            await world.Pool.Snapshots.RemoveAsync("c", [before.Label]);
            await world.Pool.ResizeAsync("c", 2 * ObjectSize * Objects);
            await world.Pool.Snapshots.RemoveAsync("c", ["b"]);
            await Assert.ThrowsAsync<VolumeException>(() => world.Pool.Snapshots.RemoveAsync("v", ["g"]));
            Assert.Equal(Bytes(7, ObjectSize * Objects), await world.ReadAsync("c", "a"));
        });

    [Fact]
    public void No_snapshot_is_created_during_a_restore() =>
        Simulate(async world =>
        {
            await InterruptRestoreAsync(world);
            await FailsAsync(ErrorCode.VolumeRestoring, world.Pool.Snapshots.CreateAsync("v"));
            await FailsAsync(ErrorCode.VolumeRestoring, world.Pool.Transfer.ExportAsync("v", Stream.Null));

            VolumeSnapshot before = (await world.Pool.Snapshots.RestoreAsync("v", "s"))!;
            Assert.Equal(["s", before.Name], (await world.Pool.Snapshots.ListAsync("v")).Select(static s => s.Name));
        });

    [Fact]
    public void A_clone_is_flattened_on_request_while_it_is_written() =>
        Simulate(async world =>
        {
            await world.CreateFilledAsync(7, Objects);
            await world.Pool.Snapshots.CreateAsync("v", "s");
            await world.Pool.Clones.CreateAsync("v", "s", "c");
            await using Volume clone = await world.Pool.OpenAsync("c");
            await clone.WriteAsync(5, Bytes(8, 1));
            await world.Pool.Clones.FlattenAsync("c");
            await world.UntilAsync(() => !clone.Info.IsClone);
            await world.Pool.RemoveAsync("v", TimeSpan.Zero);
            byte[] expected = Bytes(7, ObjectSize * Objects);
            expected[5] = 8;
            Assert.Equal(expected, await ReadAllAsync(clone));
        });

    /// <summary>
    /// The writer knows only part of a huge parent, and only roughly one that was unavailable when it asked.
    /// </summary>
    [Theory]
    [InlineData(1L << 44, false)]
    [InlineData(1L << 44, true)]
    [InlineData(100 * ObjectSize, true)]
    public void The_writer_of_a_flattened_clone_does_not_need_the_parent(long size, bool hasOutage) =>
        Simulate(async world =>
        {
            await using (Volume parent = await world.CreateAsync(size))
            {
                await WriteAsync(parent, 0, 7);
            }

            await world.Pool.Clones.CreateAsync("v", (await world.Pool.Snapshots.CreateAsync("v", "s")).Label, "c");
            await world.RequestFlattenAsync();
            await using Volume clone = await world.Pool.OpenAsync("c");
            await clone.AcquireLockAsync();
            if (hasOutage)
            {
                world.BlockOsds(world.Process);
                _ = WriteAsync(clone, 1, 8);
                await world.DelayAsync(4);
                world.UnblockAll();
            }

            await world.UntilAsync(() => !clone.Info.IsClone);
            await world.Pool.RemoveAsync("v", TimeSpan.Zero);
            await world.DelayAsync(10);

            await WriteAsync(clone, 70 * ObjectSize, 9);
            await WriteAsync(clone, size / 2, 9);
            await clone.WriteZeroesAsync(size - (40 * ObjectSize), 40 * ObjectSize);
            await clone.WriteZeroesAsync(0, size);
            Assert.DoesNotContain(await clone.MapChangesAsync(null, 0, size).ToArrayAsync(), static e => e.IsData);
        });

    /// <summary>While the parent is unavailable, all of its objects are assumed to exist.</summary>
    [Fact]
    public void A_short_outage_does_not_make_a_flatten_copy_every_hole() =>
        Simulate(async world =>
        {
            await world.CreateFilledAsync(7, 1);
            await world.Pool.ResizeAsync("v", 20_000L * ObjectSize);
            await world.Pool.Clones.CreateAsync("v", (await world.Pool.Snapshots.CreateAsync("v", "s")).Label, "c");
            await world.RequestFlattenAsync();
            await using Volume clone = await world.Pool.OpenAsync("c");
            await clone.AcquireLockAsync();
            world.BlockOsds(world.Process);
            await world.DelayAsync(4);
            world.UnblockAll();

            await world.UntilAsync(() => !clone.Info.IsClone);
            Assert.InRange(await world.CountObjectsAsync(clone.Info), 1, 1000);
        });

    /// <summary>The outage begins when the job has its lock, and outlasts the query for the parent's objects.</summary>
    [Theory]
    [InlineData(4, "c")]
    [InlineData(300, "c")]
    [InlineData(300, "d")]
    public void A_requested_flatten_creates_no_object_for_a_hole_after_an_outage(int objects, string name) =>
        Simulate(async world =>
        {
            await using (Volume parent = await world.CreateAsync(objects * ObjectSize))
            {
                await WriteAsync(parent, 2 * ObjectSize, 7);
            }

            await world.Pool.Clones.CreateAsync("v", (await world.Pool.Snapshots.CreateAsync("v")).Label, "c");
            await world.Pool.Clones.CreateAsync("c", (await world.Pool.Snapshots.CreateAsync("c")).Label, "d");
            VolumeProcess host = await world.AddHostAsync("flattener");
            int unansweredPgs = 2;
            host.Process.InterceptReply = reply =>
            {
                if (--unansweredPgs == 0)
                {
                    world.BlockOsds(host.Process);
                }

                return reply;
            };
            Task flattening = host.Pool.Clones.FlattenAsync(name);
            await world.DelayAsync(15);
            int requestsBefore = world.Cluster.Requests.Count;
            world.UnblockAll();
            await flattening;

            int requests = world.Cluster.Requests.Count - requestsBefore;
            await using Volume clone = await world.Pool.OpenAsync(name, readOnly: true);
            Assert.Equal(1, await world.CountObjectsAsync(clone.Info));
            Assert.InRange(requests, 1, 30);
            byte[] first = new byte[1];
            await clone.ReadAsync(2 * ObjectSize, first);
            Assert.Equal(7, first[0]);
        });

    /// <summary>Such a write may be about to access the parent.</summary>
    [Fact]
    public void A_flatten_completes_after_the_writes_in_flight() =>
        Simulate(async world =>
        {
            await world.CreateCloneAsync(objects: 1);
            await world.RequestFlattenAsync();
            await using Volume clone = await world.Pool.OpenAsync("c");
            world.InterceptReplies(
                (step, reply) =>
                {
                    if (step is CreateOp)
                    {
                        world.BlockOsds(world.Process); // The copy-up is complete, but the write has not been sent.
                    }

                    return reply;
                }
            );
            Task earlier = WriteAsync(clone, 1, 8);
            await world.DelayAsync(30);
            bool wasClone = clone.Info.IsClone;
            world.UnblockAll();
            await earlier;

            Assert.True(wasClone);
            await world.UntilAsync(() => !clone.Info.IsClone);
        });

    [Fact]
    public void A_partially_restored_volume_cannot_be_opened_and_the_restore_can_be_restarted() =>
        Simulate(async world =>
        {
            await InterruptRestoreAsync(world);
            await world.DelayAsync(10);
            await FailsAsync(ErrorCode.VolumeRestoring, world.Pool.OpenAsync("v"), "cairn operation wait 1");

            VolumeSnapshot before = (await world.Pool.Snapshots.RestoreAsync("v", "s"))!;
            Assert.Equal([1], (await world.ReadAsync()).Distinct());
            await world.Pool.Snapshots.RestoreAsync("v", before.Label);
            Assert.Equal([2], (await world.ReadAsync()).Distinct());
        });

    [Fact]
    public void A_volume_that_grows_between_its_snapshots_can_still_be_grown_and_restored() =>
        Simulate(async world =>
        {
            await world.CreateFilledAsync(1, objects: 1);
            for (int i = 1; i <= 40; i++)
            {
                await world.Pool.Snapshots.CreateAsync("v", $"s{i}");
                await world.Pool.ResizeAsync("v", ObjectSize + (i * Block));
            }

            await world.Pool.Snapshots.RestoreAsync("v", "s3");
            AssertBytes([.. Bytes(1, ObjectSize), .. new byte[2 * Block]], await world.ReadAsync());
        });

    [Fact]
    public void A_clone_that_grows_between_its_snapshots_can_still_be_flattened() =>
        Simulate(async world =>
        {
            await world.CreateCloneAsync(objects: 1);
            for (int i = 1; i <= 25; i++)
            {
                await world.Pool.Snapshots.CreateAsync("c", $"s{i}");
                await world.Pool.ResizeAsync("c", ObjectSize + (i * Block));
            }

            await world.Pool.Clones.FlattenAsync("c");
            AssertBytes([.. Bytes(7, ObjectSize), .. new byte[25 * Block]], await world.ReadAsync("c"));
        });

    /// <summary>
    /// The objects beyond the new end still exist in the snapshot, and must stay invisible wherever it is used.
    /// </summary>
    [Fact]
    public void A_snapshot_of_a_half_shrunk_volume_can_be_cloned_and_restored() =>
        Simulate(async world =>
        {
            const int Left = ObjectSize + Block;
            await world.CreateFilledAsync(1, Objects);
            VolumeProcess killed = await world.AddHostAsync("killed");
            world.BlockOsds(killed.Process);
            _ = killed.Pool.ResizeAsync("v", Left, allowShrink: true);
            await world.DelayAsync(1);
            killed.Process.Kill();
            await world.Pool.Snapshots.CreateAsync("v", "half");
            Assert.Equal(Bytes(1, Left), await world.ReadAsync());

            await world.Pool.Clones.CreateAsync("v", "half", "c");
            await world.Pool.Snapshots.RestoreAsync("v", "half");
            foreach (string name in new[] { "v", "c" })
            {
                await world.Pool.ResizeAsync(name, Objects * ObjectSize);
                await world.Pool.Clones.FlattenAsync(name);
                AssertBytes(
                    [.. Bytes(1, Left), .. new byte[(Objects * ObjectSize) - Left]],
                    await world.ReadAsync(name)
                );
            }
        });

    [Fact]
    public void A_half_flattened_clone_keeps_its_parent_and_can_be_cloned_and_restored() =>
        Simulate(async world =>
        {
            const int Count = 40;
            await world.CreateCloneAsync(Count);
            VolumeProcess killed = await world.AddHostAsync("killed");
            _ = killed.Pool.Clones.FlattenAsync("c", world.KillOnProgress(killed.Process));
            await world.UntilAsync(() => !killed.Process.IsRunning);
            VolumeSnapshot half = await world.Pool.Snapshots.CreateAsync("c", "half");
            Assert.InRange(await world.CountObjectsAsync(half.Volume), 1, Count - 1);
            await FailsAsync(ErrorCode.VolumeHasClones, world.Pool.Snapshots.RemoveAsync("v", ["s"]));

            await world.Pool.Clones.CreateAsync("c", "half", "d");
            await world.Pool.Clones.FlattenAsync("c");
            await world.Pool.Snapshots.RestoreAsync("c", "half");
            Assert.Equal([7], (await world.ReadAsync("c")).Concat(await world.ReadAsync("d")).Distinct());
        });

    /// <summary>Leaves volume "v" partially restored. It contained twos, and ones at snapshot "s".</summary>
    private static async Task InterruptRestoreAsync(SimulatedVolumes world)
    {
        await world.CreateWithSnapshotAsync(objects: 2 * Volume.ObjectConcurrency);
        VolumeProcess host = await world.AddHostAsync("killed");
        _ = host.Pool.Snapshots.RestoreAsync("v", "s", progress: world.KillOnProgress(host.Process));
        await world.UntilAsync(() => !host.Process.IsRunning);
    }

    /// <summary>Runs random operations on a volume and its descendants, and keeps a model of each.</summary>
    private sealed class RandomScenario(SimulatedVolumes world, Random random)
    {
        private readonly Dictionary<string, byte[]> _now = [];
        private readonly Dictionary<string, List<(string Label, long Id, byte[] Then)>> _snapshots = [];
        private Volume? _volume;
        private string _name = "v";

        public List<string> History { get; } = [];

        public async Task RunAsync(int steps)
        {
            _volume = await world.CreateAsync(ObjectSize * Objects);
            _now[_name] = new byte[ObjectSize * Objects];
            _snapshots[_name] = [];
            for (int i = 0; i < steps; i++)
            {
                await StepAsync();
            }

            await _volume.DisposeAsync();
            foreach (string name in _now.Keys)
            {
                await CheckAsync(name);
            }
        }

        private async Task StepAsync()
        {
            byte[] now = _now[_name];
            int offset = random.Next(now.Length);
            int length =
                random.Next(3) == 0
                    ? random.Next(now.Length - offset)
                    : random.Next(Math.Min(3 * Block, now.Length - offset));
            switch (random.Next(14))
            {
                case <= 3:
                    byte value = (byte)random.Next(1, 256);
                    Log($"write {value} at {offset}+{length}");
                    await _volume!.WriteAsync(offset, Bytes(value, length));
                    now.AsSpan(offset, length).Fill(value);
                    break;
                case 4 or 5:
                    if (random.Next(2) == 0)
                    {
                        offset &= -ObjectSize;
                        length = ObjectSize;
                    }

                    length = Math.Min(length, now.Length - offset);
                    Log($"zero {offset}+{length}");
                    await _volume!.WriteZeroesAsync(offset, length);
                    now.AsSpan(offset, length).Clear();
                    break;
                case 6 or 7:
                    Log("snapshot");
                    VolumeSnapshot created = await world.Pool.Snapshots.CreateAsync(_name);
                    _snapshots[_name].Add((created.Label, created.Id, [.. now]));
                    break;
                case 8 when PickSnapshot() is { } origin:
                    string clone = $"c{_now.Count}";
                    Log($"clone {_name}@{origin.Label} {clone}");
                    await world.Pool.Clones.CreateAsync(_name, origin.Label, clone);
                    _now[clone] = [.. origin.Then];
                    _snapshots[clone] = [];
                    await SwitchAsync(clone);
                    break;
                case 9 when PickSnapshot() is { } target:
                    Log($"restore {_name}@{target.Label}");
                    await _volume!.DisposeAsync();
                    VolumeSnapshot before = (await world.Pool.Snapshots.RestoreAsync(_name, target.Label))!;
                    _snapshots[_name].Add((before.Label, before.Id, [.. now]));
                    _now[_name] = [.. target.Then];
                    await SwitchAsync(_name);
                    break;
                case 10:
                    Log("resize");
                    int size = Block * random.Next(1, ObjectSize * Objects / Block);
                    await _volume!.DisposeAsync();
                    await world.Pool.ResizeAsync(_name, size, allowShrink: true);
                    Array.Resize(ref now, size);
                    _now[_name] = now;
                    await SwitchAsync(_name);
                    break;
                case 11:
                    await _volume!.DisposeAsync();
                    if (random.Next(2) == 0)
                    {
                        Log("flatten");
                        await world.Pool.Clones.FlattenAsync(_name);
                    }

                    await SwitchAsync(_now.Keys.ElementAt(random.Next(_now.Count)));
                    break;
                case 12:
                    Log($"discard {offset}+{length}");
                    await _volume!.DiscardAsync(offset, length);
                    int start = (offset + Block - 1) & -Block;
                    int end = offset + length == now.Length ? now.Length : (offset + length) & -Block;
                    now.AsSpan(Math.Min(start, end)..end).Clear();
                    break;
                case 13 when PickSnapshot() is { } removed && await TryRemoveAsync(removed.Label):
                    _snapshots[_name].Remove(removed);
                    break;
            }
        }

        private (string Label, long Id, byte[] Then)? PickSnapshot() =>
            _snapshots[_name] is { Count: > 0 } all ? all[random.Next(all.Count)] : null;

        private async Task<bool> TryRemoveAsync(string snapshot)
        {
            try
            {
                await world.Pool.Snapshots.RemoveAsync(_name, [snapshot]);
                Log($"remove {_name}@{snapshot}");
                return true;
            }
            catch (VolumeException e) when (e.Reason == ErrorCode.VolumeHasClones)
            {
                return false;
            }
        }

        private async Task SwitchAsync(string name)
        {
            Log($"open {name}");
            await _volume!.DisposeAsync();
            _name = name;
            _volume = await world.Pool.OpenAsync(name);
        }

        private async Task CheckAsync(string name)
        {
            (string Label, long Id, byte[] Then)[] all = [.. _snapshots[name].OrderBy(static s => s.Id)];
            await using Volume now = await world.Pool.OpenAsync(name, readOnly: true);
            AssertSameBytes(_now[name], await ReadAllAsync(now), name);
            for (int i = 0; i < all.Length; i++)
            {
                await using Volume then = await world.Pool.Snapshots.OpenAsync(name, all[i].Label);
                AssertSameBytes(all[i].Then, await ReadAllAsync(then), $"{name}@{all[i].Label}");
                await CheckChangesAsync(now, all[i], _now[name]);
                if (i > 0)
                {
                    await CheckChangesAsync(then, all[random.Next(i)], all[i].Then);
                }
            }
        }

        private static async Task CheckChangesAsync(
            Volume later,
            (string Label, long Id, byte[] Then) since,
            byte[] expected
        )
        {
            byte[] rebuilt = new byte[expected.Length];
            since.Then.AsSpan(0, Math.Min(rebuilt.Length, since.Then.Length)).CopyTo(rebuilt);
            long end = 0;
            await foreach (VolumeExtent extent in later.MapChangesAsync(since.Id, 0, later.Size))
            {
                Assert.InRange(extent.Offset, end, later.Size);
                end = extent.Offset + extent.Length;
                Memory<byte> part = rebuilt.AsMemory((int)extent.Offset, (int)extent.Length);
                part.Span.Clear();
                if (extent.IsData)
                {
                    await later.ReadAsync(extent.Offset, part);
                }
            }

            AssertSameBytes(expected, rebuilt, $"{later.Info} from {since.Label}");
        }

        private static void AssertSameBytes(byte[] expected, byte[] found, string what) =>
            Assert.True(
                expected.AsSpan().SequenceEqual(found),
                $"{what} has {found.Length} bytes and first differs at offset {expected.AsSpan().CommonPrefixLength(found)}"
            );

        private void Log(string what) => History.Add(what);
    }
}
