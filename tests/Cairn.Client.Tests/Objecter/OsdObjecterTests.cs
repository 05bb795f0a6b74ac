using Cairn.Client.Objecter;
using Cairn.Client.Tests.Fakes;
using Cairn.Maps;
using Cairn.Messaging.DataPlane;
using Cairn.Objects;
using Cairn.Objects.Operations;

namespace Cairn.Client.Tests.Objecter;

public class OsdObjecterTests
{
    private static readonly TimeSpan Patience = Hang.Limit;

    [Fact]
    public async Task What_was_written_reads_back()
    {
        await using FakeCluster cluster = new();
        for (int i = 0; i < 50; i++)
        {
            await cluster.Pool.WriteFullAsync($"o{i}", new byte[] { (byte)i }).WaitAsync(Patience);
        }

        for (int i = 0; i < 50; i++)
        {
            Assert.Equal([(byte)i], await cluster.Pool.ReadAsync($"o{i}").WaitAsync(Patience));
        }

        Assert.All(cluster.Osds, osd => Assert.True(osd.Received > 0));
    }

    [Fact]
    public async Task An_object_that_is_not_there_is_named()
    {
        await using FakeCluster cluster = new();
        ObjectNotFoundException e = await Assert.ThrowsAsync<ObjectNotFoundException>(
            () => cluster.Pool.ReadAsync("ghost").WaitAsync(Patience));
        ErrorAssert.Is(ErrorCode.ObjectNotFound, e.ErrorCode, e.Message, "'ghost'", "'data'");
    }

    [Fact]
    public async Task A_request_whose_answer_was_lost_is_sent_again_and_applied_once()
    {
        await using FakeCluster cluster = new();
        int left = 3;
        List<bool> sentBefore = [];
        cluster.Osds[cluster.PrimaryOf("log")].Decide = op =>
        {
            sentBefore.Add(op.AgeMs > 0);
            return Interlocked.Decrement(ref left) >= 0 ? Fate.ApplyAndBreak : Fate.Answer;
        };

        for (int i = 0; i < 5; i++)
        {
            await cluster.Pool.AppendAsync("log", new byte[] { (byte)i }).WaitAsync(Patience);
        }

        Assert.Equal([false, true, true, true, false, false, false, false], sentBefore);
        Assert.Equal([0, 1, 2, 3, 4], await cluster.Pool.ReadAsync("log").WaitAsync(Patience));
    }

    /// <summary>What it waited for others of its client is no time in which it may have been applied.</summary>
    [Fact]
    public async Task A_request_that_is_sent_again_tells_how_long_ago_it_was_first_sent()
    {
        await using FakeCluster cluster = new(options: new ObjecterOptions { InFlightOpsMax = 1 });
        TimeSpan queued = 5 * Hang.Limit;
        using ManualResetEventSlim submitted = new();
        uint ageMs = 0;
        int seen = 0;
        cluster.Osds[cluster.PrimaryOf("log")].Decide = op =>
        {
            switch (++seen)
            {
                case 1:
                    submitted.Wait(Patience);
                    cluster.Clock.Later = queued; // An OSD that is slow; the second request waits in the client.
                    return Fate.Answer;
                case 2:
                    return Fate.Break;
                default:
                    ageMs = op.AgeMs;
                    return Fate.Answer;
            }
        };

        Task both = Task.WhenAll(cluster.Pool.AppendAsync("log", new byte[1]), cluster.Pool.AppendAsync("log", new byte[1]));
        submitted.Set();
        await both.WaitAsync(Patience);
        Assert.InRange(ageMs, 1, queued.TotalMilliseconds / 2);
    }

    [Fact]
    public async Task Requests_on_one_object_stay_in_order_across_broken_connections()
    {
        await using FakeCluster cluster = new();
        Random chance = new(1);
        foreach (FakeOsd osd in cluster.Osds)
        {
            osd.Decide = _ =>
            {
                lock (chance)
                {
                    return chance.Next(40) switch { 0 => Fate.ApplyAndBreak, 1 => Fate.Break, _ => Fate.Answer };
                }
            };
        }

        Task[] appends = [.. Enumerable.Range(0, 200).Select(i => cluster.Pool.AppendAsync("log", new byte[] { (byte)i }))];
        await Task.WhenAll(appends).WaitAsync(Patience);
        Assert.Equal(Enumerable.Range(0, 200).Select(i => (byte)i), cluster.Objects.DataOf(new ObjectId(FakeCluster.PoolId, "", "log")));
    }

    public static TheoryData<ObjectOperation, CairnStatus> Unsendable
    {
        get
        {
            byte[] large = new byte[64 << 20];
            string[] keys = [.. Enumerable.Repeat(new string('k', 4096), 1024)];
            return new()
            {
                { Repeat(1025, static o => o.Stat()), CairnStatus.InvalidArgument },
                { new ObjectOperation().GetOmapRange(null, -1), CairnStatus.InvalidArgument },
                { new ObjectOperation().CompareXattr("x", 0, default), CairnStatus.InvalidArgument },
                { new ObjectOperation().CompareOmap("x", (ValueComparison)7, default), CairnStatus.InvalidArgument },
                { Repeat(4, o => o.Append(large)), CairnStatus.TooLarge },
                { Repeat(40, o => o.Append(large)), CairnStatus.TooLarge },
                { Repeat(4, o => o.GetOmapKeys(keys)), CairnStatus.TooLarge },
            };
        }
    }

    [Theory]
    [MemberData(nameof(Unsendable), DisableDiscoveryEnumeration = true)]
    public async Task A_request_for_which_an_OSD_would_close_the_connection_is_refused_here(ObjectOperation operation, CairnStatus expected)
    {
        await using FakeCluster cluster = new();
        CairnException e = await Assert.ThrowsAsync<CairnException>(() => cluster.Pool.OperateAsync("o", operation).WaitAsync(Patience));
        Assert.Equal(expected, e.Status);
        Assert.All(cluster.Osds, static osd => Assert.Equal(0, osd.Received));
    }

    private static ObjectOperation Repeat(int count, Func<ObjectOperation, ObjectOperation> add) =>
        Enumerable.Range(0, count).Aggregate(new ObjectOperation(), (operation, _) => add(operation));

    [Fact]
    public async Task A_rejected_request_waits_for_the_OSDs_map_and_goes_to_the_new_primary()
    {
        await using FakeCluster cluster = new();
        int old = cluster.PrimaryOf("o");
        OsdMap next = cluster.Change(m => FakeCluster.With(m, old, s => s with { Up = false, DownAt = m.Epoch }));
        foreach (FakeOsd osd in cluster.Osds)
        {
            osd.Map = next; // The OSDs know, the client does not.
        }

        Task write = cluster.Pool.WriteFullAsync("o", new byte[] { 1 });
        await cluster.Osds[old].ReceivedAsync(1).WaitAsync(Patience);
        Assert.False(write.IsCompleted);
        cluster.Publish(next);
        await write.WaitAsync(Patience);
        Assert.NotEqual(old, cluster.PrimaryOf("o"));
    }

    [Fact]
    public async Task Requests_that_a_dead_primary_swallowed_are_sent_to_the_next_in_order()
    {
        await using FakeCluster cluster = new();
        int old = cluster.PrimaryOf("log");
        cluster.Osds[old].Decide = _ => Fate.Swallow;
        Task[] appends = [.. Enumerable.Range(0, 100).Select(i => cluster.Pool.AppendAsync("log", new byte[] { (byte)i }))];
        await cluster.Osds[old].ReceivedAsync(100).WaitAsync(Patience);
        Assert.DoesNotContain(appends, a => a.IsCompleted);
        cluster.Publish(cluster.Change(m => FakeCluster.With(m, old, s => s with { Up = false, DownAt = m.Epoch })));
        await Task.WhenAll(appends).WaitAsync(Patience);
        Assert.Equal(Enumerable.Range(0, 100).Select(i => (byte)i), cluster.Objects.DataOf(new ObjectId(FakeCluster.PoolId, "", "log")));
    }

    [Fact]
    public async Task A_map_that_does_not_touch_the_PG_sends_nothing_again()
    {
        await using FakeCluster cluster = new();
        int primary = cluster.PrimaryOf("o");
        cluster.Osds[primary].Decide = _ => Fate.Swallow;
        Task write = cluster.Pool.WriteFullAsync("o", new byte[] { 1 });
        await cluster.Osds[primary].ReceivedAsync(1).WaitAsync(Patience);
        cluster.Publish(cluster.Change(m => m with { Flags = OsdMapFlags.NoOut }));
        cluster.Osds[primary].Decide = _ => Fate.Answer;
        // Another object of the same primary passes by, on the same connection: had the first been sent again, it would have come before.
        string other = Enumerable.Range(0, 100).Select(i => $"p{i}").First(n => cluster.PrimaryOf(n) == primary);
        await cluster.Pool.WriteFullAsync(other, new byte[] { 2 }).WaitAsync(Patience);
        Assert.Equal(2, cluster.Osds[primary].Received);
        Assert.False(write.IsCompleted);
    }

    [Fact]
    public async Task A_restarted_OSD_gets_what_its_last_incarnation_left_unanswered()
    {
        await using FakeCluster cluster = new(osds: 1);
        cluster.Osds[0].Decide = _ => Fate.Swallow;
        Task write = cluster.Pool.WriteFullAsync("o", new byte[] { 1 });
        await cluster.Osds[0].ReceivedAsync(1).WaitAsync(Patience);
        cluster.Osds[0].Decide = _ => Fate.Answer;
        cluster.Publish(cluster.Change(m => FakeCluster.With(m, 0, s => s with { UpFrom = m.Epoch.Next })));
        await write.WaitAsync(Patience);
    }

    [Fact]
    public async Task Without_a_primary_a_request_waits_for_one()
    {
        await using FakeCluster cluster = new(osds: 1);
        cluster.Publish(cluster.Change(m => FakeCluster.With(m, 0, s => s with { Up = false })));
        Task write = cluster.Pool.WriteFullAsync("o", new byte[] { 1 });
        Assert.False(write.IsCompleted);
        cluster.Publish(cluster.Change(m => FakeCluster.With(m, 0, s => s with { Up = true, UpFrom = m.Epoch.Next })));
        await write.WaitAsync(Patience);
    }

    [Fact]
    public async Task A_request_without_an_answer_times_out_when_asked_to()
    {
        await using FakeCluster cluster = new(1, new ObjecterOptions { OpTimeout = TimeSpan.FromHours(1) });
        cluster.Osds[0].Decide = _ => Fate.Swallow;
        Task write = cluster.Pool.WriteFullAsync("o", new byte[] { 1 });
        await cluster.Osds[0].ReceivedAsync(1).WaitAsync(Patience);
        cluster.Clock.Later = TimeSpan.FromHours(1);
        OperationTimeoutException e = await Assert.ThrowsAsync<OperationTimeoutException>(() => write.WaitAsync(Patience));
        ErrorAssert.Is(ErrorCode.TimedOut, e.ErrorCode, e.Message, "osd.0");
        Assert.Equal(0, cluster.Objecter.InFlight);
    }

    [Fact]
    public async Task A_cancelled_request_leaves_room_for_the_next()
    {
        await using FakeCluster cluster = new(1, new ObjecterOptions { InFlightOpsMax = 1 });
        cluster.Osds[0].Decide = static op => op.Object!.Name == "stuck" ? Fate.Swallow : Fate.Answer;
        using CancellationTokenSource cancel = new();
        Task stuck = cluster.Pool.WriteFullAsync("stuck", new byte[] { 1 }, cancel.Token);
        Task waiting = cluster.Pool.WriteFullAsync("next", new byte[] { 1 });
        await cluster.Osds[0].ReceivedAsync(1).WaitAsync(Patience);
        Assert.Equal((1, 1), (cluster.Objecter.InFlight, cluster.Osds[0].Received));
        Assert.False(waiting.IsCompleted);
        await cancel.CancelAsync();
        await Assert.ThrowsAnyAsync<OperationCanceledException>(() => stuck.WaitAsync(Patience));
        await waiting.WaitAsync(Patience);
    }

    [Fact]
    public async Task Bytes_in_flight_stay_within_the_budget()
    {
        await using FakeCluster cluster = new(1, new ObjecterOptions { InFlightBytesMax = 10_000 });
        cluster.Osds[0].Decide = _ => Fate.Swallow;
        Task[] writes = [.. Enumerable.Range(0, 5).Select(i => cluster.Pool.WriteFullAsync($"o{i}", new byte[4000]))];
        await cluster.Osds[0].ReceivedAsync(2).WaitAsync(Patience);
        Assert.Equal(2, cluster.Objecter.InFlight);
        Assert.All(writes, w => Assert.False(w.IsCompleted));
    }

    [Fact]
    public async Task A_removed_pool_fails_what_waits_in_it()
    {
        await using FakeCluster cluster = new(1);
        cluster.Osds[0].Decide = _ => Fate.Swallow;
        Task write = cluster.Pool.WriteFullAsync("o", new byte[] { 1 });
        await cluster.Osds[0].ReceivedAsync(1).WaitAsync(Patience);
        cluster.Publish(cluster.Change(m => m with { Pools = m.Pools.Clear() }));
        await Assert.ThrowsAsync<PoolNotFoundException>(() => write.WaitAsync(Patience));
        await Assert.ThrowsAsync<PoolNotFoundException>(() => cluster.Pool.ReadAsync("o").WaitAsync(Patience));
    }

    [Fact]
    public async Task A_listing_finds_every_object_of_its_namespace_once()
    {
        await using FakeCluster cluster = new();
        PoolContext other = cluster.Pool.WithNamespace("other");
        for (int i = 0; i < 200; i++)
        {
            await (i % 4 == 0 ? other : cluster.Pool).WriteFullAsync($"o{i}", new byte[] { 1 }).WaitAsync(Patience);
        }

        Assert.Equal(
            Enumerable.Range(0, 200).Where(i => i % 4 != 0).Select(i => $"o{i}").Order(StringComparer.Ordinal),
            (await cluster.Pool.ListObjectsAsync().ToListAsync()).Select(id => id.Name).Order(StringComparer.Ordinal));
        Assert.Equal(200, (await cluster.Pool.ListAllObjectsAsync().ToListAsync()).Distinct().Count());
    }

    [Fact]
    public async Task Names_are_checked_before_anything_is_sent()
    {
        await using FakeCluster cluster = new();
        CairnException e = await Assert.ThrowsAsync<CairnException>(() => cluster.Pool.WriteFullAsync(new string('x', 2049), new byte[1]));
        Assert.Equal(CairnStatus.NameTooLong, e.Status);
        await Assert.ThrowsAsync<CairnException>(() => cluster.Pool.WriteFullAsync("", new byte[1]));
        Assert.Equal(0, cluster.Osds.Sum(o => o.Received));
    }

    /// <summary>In UTF-8 all would be U+FFFD, and one object or key.</summary>
    [Fact]
    public async Task Half_a_surrogate_pair_is_no_name()
    {
        await using FakeCluster cluster = new();
        foreach (string half in new[] { "\ud83d", "\udca9\ud83d" })
        {
            CairnException e = await Assert.ThrowsAsync<CairnException>(() => cluster.Pool.WriteFullAsync(half, new byte[1]));
            Assert.Equal(CairnStatus.InvalidArgument, e.Status);
            e = await Assert.ThrowsAsync<CairnException>(() => cluster.Pool.SetXattrAsync("o", half, new byte[1]));
            Assert.Equal(CairnStatus.InvalidArgument, e.Status);
        }

        await cluster.Pool.WriteFullAsync("\ud83d\udca9", new byte[1]);
    }

    [Fact]
    public async Task Disposing_fails_what_is_still_under_way()
    {
        FakeCluster cluster = new(1);
        cluster.Osds[0].Decide = _ => Fate.Swallow;
        Task write = cluster.Pool.WriteFullAsync("o", new byte[] { 1 });
        await cluster.Osds[0].ReceivedAsync(1).WaitAsync(Patience);
        await cluster.DisposeAsync();
        await Assert.ThrowsAsync<ObjectDisposedException>(() => write.WaitAsync(Patience));
    }

    [Fact]
    public async Task After_disposing_nobody_waits_for_a_map()
    {
        FakeCluster cluster = new(1);
        await cluster.DisposeAsync();
        await Assert.ThrowsAsync<ObjectDisposedException>(
            () => cluster.Objecter.WaitForMapAsync(cluster.Map.Epoch.Next, CancellationToken.None).WaitAsync(Patience));
    }

    [Fact]
    public async Task Steps_that_are_added_later_are_of_the_next_operation()
    {
        await using FakeCluster cluster = new(1);
        cluster.Publish(cluster.Change(m => FakeCluster.With(m, 0, s => s with { Up = false })));
        ObjectOperation operation = new ObjectOperation().WriteFull(new byte[] { 1 });
        Task first = cluster.Pool.OperateAsync("o", operation);
        operation.Append(new byte[] { 2 });
        cluster.Publish(cluster.Change(m => FakeCluster.With(m, 0, s => s with { Up = true, UpFrom = m.Epoch.Next })));
        await first.WaitAsync(Patience);
        Assert.Equal([1], await cluster.Pool.ReadAsync("o").WaitAsync(Patience));
    }

    /// <summary>Each that was given up used to be looked for among all that wait: this took minutes.</summary>
    [Fact]
    public async Task A_great_many_that_wait_are_given_up_at_once()
    {
        await using FakeCluster cluster = new(1, new ObjecterOptions { InFlightOpsMax = 1 });
        cluster.Osds[0].Decide = static op => op.Object!.Name == "stuck" ? Fate.Swallow : Fate.Answer;
        using CancellationTokenSource stop = new();
        Task stuck = cluster.Pool.WriteFullAsync("stuck", new byte[] { 1 }, stop.Token);
        Task[] waiting = [.. Enumerable.Range(0, 200_000).Select(_ => cluster.Pool.StatAsync("o", stop.Token))];
        Task next = cluster.Pool.WriteFullAsync("next", new byte[] { 1 });
        Task stopped = stop.CancelAsync();
        await next.WaitAsync(Patience);
        await stopped;
        await Assert.ThrowsAnyAsync<OperationCanceledException>(() => Task.WhenAll(waiting).WaitAsync(Patience));
        await Assert.ThrowsAnyAsync<OperationCanceledException>(() => stuck);
    }

    [Fact]
    public async Task Requests_that_are_refused_by_a_map_that_is_no_newer_come_again_in_order()
    {
        await using FakeCluster cluster = new();
        int primary = cluster.PrimaryOf("log");
        FakeOsd osd = cluster.Osds[primary];
        // Submitted before the first is answered, and answered from the first on, they leave gaps in the books that are filled from the
        // last on.
        await Task.WhenAll(Enumerable.Range(0, 20).Select(_ => cluster.Pool.WriteFullAsync("log", Array.Empty<byte>())))
            .WaitAsync(Patience);
        OsdMap map = cluster.Map;
        osd.Map = FakeCluster.With(map, primary, static s => s with { Up = false });
        int before = osd.Received;
        Task[] appends = [.. Enumerable.Range(0, 20).Select(i => cluster.Pool.AppendAsync("log", new byte[] { (byte)i }))];
        await osd.ReceivedAsync(before + 20).WaitAsync(Patience);
        osd.Map = map;
        await Task.WhenAll(appends).WaitAsync(Patience);
        Assert.Equal(
            Enumerable.Range(0, 20).Select(static i => (byte)i), cluster.Objects.DataOf(new ObjectId(FakeCluster.PoolId, "", "log")));
    }

    /// <summary>As when somebody starts an OSD with another ms_mode, sees it, and sets it right: no disk is to notice.</summary>
    [Fact]
    public async Task What_is_asked_of_a_volume_waits_for_an_OSD_of_another_mode()
    {
        await using FakeCluster cluster = new(1);
        PoolContext volume = cluster.Pool.WithNamespace("volume:v");
        await volume.WriteFullAsync("o", new byte[] { 1 }).WaitAsync(Patience);
        await cluster.StartAnewAsync(0, DataPlaneMode.Secure);
        Task<byte[]> reading = volume.ReadAsync("o");
        Task writing = volume.WriteFullAsync("p", new byte[] { 2 });
        Task finding = volume.FindObjectsAsync(["o"], CancellationToken.None);
        await Assert.ThrowsAsync<CairnException>(() => cluster.Pool.ReadAsync("o").WaitAsync(Patience));
        Assert.False(reading.IsCompleted || writing.IsCompleted || finding.IsCompleted);
        await cluster.StartAnewAsync(0, DataPlaneMode.Crc);
        await writing.WaitAsync(Patience);
        await finding.WaitAsync(Patience);
        Assert.Equal([1], await reading.WaitAsync(Patience));
    }

    /// <summary>
    /// Whoever loses a namespace and takes it again must not get through what he had sent before that, by whatever map it is repeated.
    /// </summary>
    [Fact]
    public async Task What_is_sent_again_by_a_newer_map_was_begun_by_the_older()
    {
        await using FakeCluster cluster = new(1);
        List<(uint Begun, uint Sent)> seen = [];
        cluster.Osds[0].Decide = op =>
        {
            seen.Add((op.BegunIn.Value, op.MapEpoch.Value));
            return seen.Count == 1 ? Fate.Swallow : Fate.Answer;
        };
        Task writing = cluster.Pool.WriteFullAsync("o", new byte[] { 1 });
        await cluster.Osds[0].ReceivedAsync(1).WaitAsync(Patience);
        cluster.Publish(cluster.Map with { Epoch = cluster.Map.Epoch.Next.Next }); // One was missed: all is sent again.
        await writing.WaitAsync(Patience);
        Assert.Equal((10u, 10u), seen[0]);
        Assert.Equal((10u, cluster.Map.Epoch.Value), seen[1]);
    }

    [Fact]
    public async Task An_OSD_of_another_mode_is_an_error_and_no_wait()
    {
        await using FakeCluster cluster = new(1, clientMode: DataPlaneMode.Secure);
        CairnException e = await Assert.ThrowsAsync<CairnException>(
            () => cluster.Pool.WriteFullAsync("o", new byte[] { 1 }).WaitAsync(Patience));
        Assert.Contains("osd.0", e.Message, StringComparison.Ordinal);
        Assert.Contains("ms_mode", e.Message, StringComparison.Ordinal);
    }

    [Fact]
    public async Task What_waits_for_room_says_so_when_its_time_is_over()
    {
        await using FakeCluster cluster = new(1, new ObjecterOptions { InFlightOpsMax = 1, OpTimeout = TimeSpan.FromHours(1) });
        cluster.Osds[0].Decide = _ => Fate.Swallow;
        Task[] writes = [.. Enumerable.Range(0, 3).Select(i => cluster.Pool.WriteFullAsync($"o{i}", new byte[] { 1 }))];
        cluster.Clock.Later = TimeSpan.FromHours(1);
        await Assert.ThrowsAsync<OperationTimeoutException>(() => Task.WhenAll(writes).WaitAsync(Patience));
        Assert.Contains(
            writes, static w => w.Exception!.InnerException!.Message.Contains("objecter_inflight_ops", StringComparison.Ordinal));
    }

    /// <summary>
    /// A new interval has sent the request again, when the OSD answers the first copy: the second still lies in the caller's buffer.
    /// </summary>
    [Fact]
    public async Task A_write_is_over_when_no_copy_of_it_is_on_its_way()
    {
        await using FakeCluster cluster = new(1, mode: DataPlaneMode.Secure);
        await cluster.Pool.WriteFullAsync("o", new byte[] { 1 }).WaitAsync(Patience); // Connected.
        using ManualResetEventSlim sentAgain = new(), goOn = new();
        cluster.Osds[0].Decide = op =>
        {
            (op.Object!.Name == "gate" ? goOn : sentAgain).Wait();
            return Fate.Answer;
        };
        byte[] data = new byte[64 << 20]; // More than sockets hold.
        Task write = cluster.Pool.WriteFullAsync("o", data);
        Task gate = cluster.Pool.WriteFullAsync("gate", new byte[] { 1 });
        OsdMap next = cluster.Change(static m => m with
        {
            Pools = m.Pools.SetItem(FakeCluster.PoolId, m.Pools[FakeCluster.PoolId] with { MinSize = 2 }),
        });
        cluster.Objecter.OnMap(next);
        sentAgain.Set();
        while (cluster.Objecter.InFlight > 1)
        {
            await Task.Yield();
        }

        bool wasOver = write.IsCompleted;
        goOn.Set();
        await Task.WhenAll(write, gate).WaitAsync(Patience);
        Assert.False(wasOver);
    }

    [Fact]
    public async Task Code_behind_an_await_may_block()
    {
        await using FakeCluster cluster = new(1);
        await Task.WhenAll(Enumerable.Range(0, 8).Select(i => WriteTwiceAsync(cluster.Pool, $"o{i}"))).WaitAsync(Patience);

        static async Task WriteTwiceAsync(PoolContext pool, string name)
        {
            await pool.WriteFullAsync(name, new byte[] { 1 }).ConfigureAwait(false);
            pool.WriteFullAsync(name, new byte[] { 2 }).Wait();
        }
    }

    [Fact]
    public async Task Threads_may_block_until_operations_are_done()
    {
        await using FakeCluster cluster = new(3);
        await Task.WhenAll(Enumerable.Range(0, 8).Select(
            i => Task.Factory.StartNew(() => Use(cluster.Pool, $"o{i}"), TaskCreationOptions.LongRunning))).WaitAsync(Patience);

        static void Use(PoolContext pool, string name)
        {
            Assert.Throws<ObjectNotFoundException>(() => pool.ReadAsync(name).WaitForResult());
            for (byte i = 0; i < 50; i++)
            {
                pool.AppendAsync(name, new[] { i }).WaitForResult();
            }

            byte[] back = new byte[50];
            Assert.Equal(50, pool.ReadAsync(name, 0, back).WaitForResult());
            Assert.Equal(Enumerable.Range(0, 50).Select(static i => (byte)i), back);
            ((Task)pool.RemoveAsync(name)).WaitForResult();
            Assert.Throws<ObjectNotFoundException>(() => ((Task)pool.ReadAsync(name)).WaitForResult());
        }
    }

    /// <summary>Small writes of code that awaited others wait for those that are under way, but not for ever.</summary>
    [Fact]
    public async Task An_OSD_that_is_silent_about_one_write_holds_up_no_other()
    {
        await using FakeCluster cluster = new(1);
        cluster.Osds[0].Decide = static op => op.Object!.Name == "silent" ? Fate.Swallow : Fate.Answer;
        Task silent = cluster.Pool.WriteFullAsync("silent", new byte[] { 1 });
        await WriteManyAsync(cluster.Pool).WaitAsync(Patience);
        Assert.False(silent.IsCompleted);

        static async Task WriteManyAsync(PoolContext pool)
        {
            for (int i = 0; i < 100; i++)
            {
                await pool.WriteFullAsync("o", new byte[] { 1 }).ConfigureAwait(false);
            }
        }
    }

    [Fact]
    public async Task An_omap_key_may_be_asked_for_twice()
    {
        await using FakeCluster cluster = new(1);
        await cluster.Pool.SetOmapAsync("o", [new("a", default), new("b", default)]).WaitAsync(Patience);
        Assert.Equal(
            ["a", "b"], (await cluster.Pool.GetOmapAsync("o", ["a", "b", "a"]).WaitAsync(Patience)).Keys.Order(StringComparer.Ordinal));
    }
}
