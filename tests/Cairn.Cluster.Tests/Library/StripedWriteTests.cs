using System.IO.Pipelines;
using Cairn.Client;
using Cairn.Client.Striping;
using Cairn.Cluster.Tests.Harness;

namespace Cairn.Cluster.Tests.Library;

public sealed class StripedWriteTests(SharedCluster shared)
{
    private const int Unit = StripedObject.ObjectSize;

    [Theory]
    [InlineData("edits")]
    [InlineData("edits-ec", "--erasure", "2+1")]
    [Soak]
    public async Task Writes_appends_and_truncations_match_a_memory_stream(string name, params string[] options)
    {
        await using PoolSession s = await PoolSession.CreateAsync(await shared.GetAsync(), name, options);
        IStripedObject file = s.Pool.GetStripedObject("f");
        MemoryStream model = new();
        Random random = new(name.Length);
        int PickOffset() =>
            Math.Max(0, (random.Next(4) * Unit) + random.Next(-1, 2) * random.Next(random.Next(2) * 5000 + 2));
        byte[] source = new byte[2 * Unit];
        random.NextBytes(source);
        await s.Pool.WriteFullAsync("f", source);
        model.Write(source);
        for (int round = 0; round < 40; round++)
        {
            int kind = round == 0 ? 1 : random.Next(3);
            int offset = PickOffset();
            ReadOnlyMemory<byte> data = source.AsMemory(
                random.Next(Unit / 2),
                1 + random.Next(random.Next(3) == 0 ? Unit * 3 / 2 : 6000)
            );
            if (kind == 0)
            {
                model.SetLength(offset);
                await file.TruncateAsync(offset);
            }
            else
            {
                model.Position = kind == 1 ? model.Length : offset;
                model.Write(data.Span);
                Assert.Equal(model.Length, await (kind == 1 ? file.AppendAsync(data) : file.WriteAsync(offset, data)));
            }

            int objects = await AssertContentAsync(file, model.ToArray());
            await Hang.UntilAsync(async () => await s.Pool.ListAllObjectsAsync().CountAsync() == objects);
        }
    }

    [Fact]
    public async Task Concurrent_appends_stay_whole_and_do_not_disturb_a_reader()
    {
        await using PoolSession s = await PoolSession.CreateAsync(await shared.GetAsync(), "appends");
        IStripedObject file = s.Pool.GetStripedObject("f");
        byte[] expected = new byte[24 * 300_000];
        await Task.WhenAll(
            Enumerable
                .Range(1, 24)
                .Select(async i =>
                {
                    byte[] record = [.. Enumerable.Repeat((byte)i, 300_000)];
                    record.CopyTo(
                        expected,
                        await (i % 2 == 0 ? s.Pool : s.Other).GetStripedObject("f").AppendAsync(record) - record.Length
                    );
                })
        );
        Assert.DoesNotContain((byte)0, expected);
        await using Stream reader = await file.OpenReadAsync();
        await using (Stream writer = await file.OpenWriteAsync(FileMode.Append))
        {
            await writer.WriteAsync(new byte[5 * Unit]);
        }

        Assert.Equal(expected[0], reader.ReadByte());
        await AssertContentAsync(file, [.. expected, .. new byte[5 * Unit]]);
    }

    [Fact]
    public async Task A_missing_stripe_unit_is_an_error_and_data_beyond_the_end_never_reappears()
    {
        await using PoolSession s = await PoolSession.CreateAsync(await shared.GetAsync(), "tails");
        IStripedObject file = s.Pool.GetStripedObject("f");
        PoolContext stripes = s.Pool.WithNamespace(".stripes");
        await file.WriteAsync(Unit, new byte[1]);
        string unit = (await stripes.ListObjectsAsync().SingleAsync()).Name;
        await stripes.AppendAsync(unit, "stale"u8.ToArray());
        await stripes.AppendAsync(unit[..^1] + "2", "stale"u8.ToArray());
        await file.TruncateAsync(3 * Unit);
        await AssertContentAsync(file, new byte[3 * Unit]);

        await stripes.SetXattrAsync(unit, "striper.fence", new byte[] { 0xff }); // As a later holder of the lock would.
        await Assert.ThrowsAsync<LockLostException>(() => file.WriteAsync(Unit, new byte[1]));
        await stripes.RemoveAsync(unit);
        await PoolSession.AssertStatusAsync(CairnStatus.IoError, () => file.WriteAsync(Unit, new byte[1]));
        await PoolSession.AssertStatusAsync(CairnStatus.IoError, () => file.DownloadToAsync(Stream.Null));
    }

    [Theory]
    [InlineData(0)]
    [InlineData(1)]
    [InlineData(2)]
    public async Task No_edit_pads_a_short_stripe_unit_with_zeros(int index)
    {
        await using PoolSession s = await PoolSession.CreateAsync(await shared.GetAsync(), $"short-{index}");
        IStripedObject file = s.Pool.GetStripedObject("f");
        PoolContext stripes = s.Pool.WithNamespace(".stripes");
        await file.UploadAsync(new MemoryStream(new byte[(2 * Unit) + 1000]));
        string unit = index == 0 ? "f" : (await stripes.ListObjectsAsync().FirstAsync()).Name[..^1] + index;
        StripeLayout? layout = index == 0 ? await StripeLayout.FindAsync(s.Pool, "f", default) : null;
        await (index == 0 ? s.Pool : stripes).OperateAsync(
            unit,
            StripeLayout.AddLayoutAssertion(new(), layout).Truncate(10)
        );

        await PoolSession.AssertStatusAsync(CairnStatus.IoError, () =>
            file.WriteAsync((index * Unit) + 999, new byte[1])
        );
        await PoolSession.AssertStatusAsync(CairnStatus.IoError, async () =>
        {
            await file.TruncateAsync((index * Unit) + 1000);
            await file.AppendAsync(new byte[1]);
        });
        await PoolSession.AssertStatusAsync(CairnStatus.IoError, () => file.DownloadToAsync(Stream.Null));

        await file.TruncateAsync((index * Unit) + 10);
        await AssertContentAsync(file, new byte[(index * Unit) + 10]);
    }

    [Fact]
    [Soak]
    public async Task The_cluster_removes_the_stripe_units_of_a_dead_writer_even_if_they_fill_the_pool_but_not_those_of_a_live_one()
    {
        await using TestCluster cluster = await TestCluster.StartAsync(mons: 1, osds: 3);
        await cluster.CairnAsync("config", "set", "mon", "mon_stripe_cleanup_interval", "1s");
        await using PoolSession s = await PoolSession.CreateAsync(cluster, "data");
        PoolContext stripes = s.Pool.WithNamespace(".stripes");
        PoolContext intents = s.Pool.WithNamespace(".~intent");
        Pipe live = new();
        Pipe dead = new();
        Task upload = s.Pool.GetStripedObject("live").UploadAsync(live.Reader.AsStream());
        _ = s.Other.GetStripedObject("dead").UploadAsync(dead.Reader.AsStream());
        await live.Writer.WriteAsync(new byte[2 * Unit]);
        await dead.Writer.WriteAsync(new byte[21 * Unit]);
        await Hang.UntilAsync(async () => await stripes.ListObjectsAsync().CountAsync() == 21);
        await cluster.CairnAsync("pool", "set", "data", "quota_max_objects", "10");
        await Hang.UntilAsync(() =>
            Task.FromResult(s.Client.Map.Pools[s.Pool.PoolId].Flags.HasFlag(Maps.PoolFlags.Full))
        );

        await s.OtherClient.DisposeAsync();
        string intent = (await intents.ListObjectsAsync().SingleAsync(static o => o.Name[0] == 'd')).Name;
        foreach (LockInfo holder in await intents.ListLocksAsync(intent))
        {
            await intents.BreakLockAsync(intent, holder.Id); // This saves the wait for its lease.
        }

        await Hang.UntilAsync(async () => await s.Pool.ListAllObjectsAsync().AllAsync(static o => o.Name[0] == 'l'));
        await cluster.CairnAsync("pool", "set", "data", "quota_max_objects", "0");
        await Hang.UntilAsync(() =>
            Task.FromResult(!s.Client.Map.Pools[s.Pool.PoolId].Flags.HasFlag(Maps.PoolFlags.Full))
        );
        await live.Writer.CompleteAsync();
        await upload.WaitAsync(Hang.Limit);
        await AssertContentAsync(s.Pool.GetStripedObject("live"), new byte[2 * Unit]);
    }

    [Fact]
    public async Task A_writer_that_has_lost_its_lock_cannot_commit()
    {
        await using PoolSession s = await PoolSession.CreateAsync(await shared.GetAsync(), "zombie");
        PoolContext intents = s.Pool.WithNamespace(".~intent");
        Pipe source = new();
        Task upload = s.Other.GetStripedObject("f").UploadAsync(source.Reader.AsStream());
        await source.Writer.WriteAsync(new byte[2 * Unit]);
        await Hang.UntilAsync(async () => await s.Pool.WithNamespace(".stripes").ListObjectsAsync().AnyAsync());
        string intent = (await intents.ListObjectsAsync().SingleAsync()).Name;
        await intents.BreakLockAsync(intent, Assert.Single(await intents.ListLocksAsync(intent)).Id);
        await source.Writer.CompleteAsync();
        await Assert.ThrowsAsync<LockLostException>(() => upload.WaitAsync(Hang.Limit));
        await Assert.ThrowsAsync<ObjectNotFoundException>(() => s.Pool.StatAsync("f"));
    }

    [Fact]
    public async Task A_writer_that_has_found_its_lock_lost_creates_no_more_stripe_units()
    {
        await using PoolSession s = await PoolSession.CreateAsync(await shared.GetAsync(), "lost-growth");
        PoolContext stripes = s.Pool.WithNamespace(".stripes");
        PoolContext intents = s.Pool.WithNamespace(".~intent");
        await s.Pool.GetStripedObject("f").WriteAsync(Unit, new byte[1]);
        string unit = (await stripes.ListObjectsAsync().SingleAsync()).Name;
        StripeIntent intent = await StripeIntent.BeginAsync(s.Other, "f", Convert.ToUInt64(unit[2..18], 16), default);
        await intents.RemoveAsync(unit[..18]);
        await Assert.ThrowsAsync<LockLostException>(() =>
            StripeIntent.TryCommitAsync(s.Other, "f", new(), [intent], default)
        );
        await Assert.ThrowsAsync<LockLostException>(() =>
            intent.WriteUnitAsync(2, new ObjectOperation().Create(false), default)
        );
    }

    [Fact]
    public async Task Planted_stripe_units_do_not_make_a_cleanup_visit_every_index()
    {
        await using PoolSession s = await PoolSession.CreateAsync(await shared.GetAsync(), "planted");
        long index = 1;
        long skip = 17;
        while (index < int.MaxValue / 2)
        {
            await s.Pool.WithNamespace(".stripes").CreateAsync($"f.{7:x16}.{index:x8}", exclusive: true);
            index += skip + 1;
            skip = (2 * skip) + 17;
        }

        await s.Pool.WithNamespace(".~intent").CreateAsync($"f.{7:x16}", exclusive: true);
        await Hang.UntilAsync(async () =>
        {
            await StripeCollector.CollectAsync(s.Pool, static _ => { }, default);
            return !await s.Pool.ListAllObjectsAsync().AnyAsync();
        });
    }

    /// <returns>The number of underlying objects.</returns>
    private static async Task<int> AssertContentAsync(IStripedObject file, byte[] expected)
    {
        MemoryStream found = new();
        StripedInfo info = await file.DownloadToAsync(found);
        Assert.Equal(
            (expected.Length, expected.Length),
            ((int)found.Length, expected.AsSpan().CommonPrefixLength(found.ToArray()))
        );
        return info.ObjectCount;
    }
}
