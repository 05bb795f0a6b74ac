using Cairn.Client.Objecter;
using Cairn.Client.Tests.Fakes;
using Cairn.Maps;
using Cairn.Messaging.DataPlane;
using Cairn.Objects;
using Cairn.Objects.Operations;

namespace Cairn.Client.Tests.Objecter;

public class OsdObjecterTests
{
    private static readonly TimeSpan WaitTimeout = Hang.Limit;

    [Fact]
    public async Task Written_data_reads_back()
    {
        await using FakeCluster cluster = new();
        for (int i = 0; i < 50; i++)
        {
            await cluster.Pool.WriteFullAsync($"o{i}", new byte[] { (byte)i }).WaitAsync(WaitTimeout);
        }

        for (int i = 0; i < 50; i++)
        {
            Assert.Equal([(byte)i], await cluster.Pool.ReadAsync($"o{i}").WaitAsync(WaitTimeout));
        }

        Assert.All(cluster.Osds, osd => Assert.True(osd.Received > 0));
    }

    [Fact]
    public async Task The_error_for_a_missing_object_names_it()
    {
        await using FakeCluster cluster = new();
        ObjectNotFoundException e = await Assert.ThrowsAsync<ObjectNotFoundException>(() =>
            cluster.Pool.ReadAsync("ghost").WaitAsync(WaitTimeout)
        );
        ErrorAssert.Is(ErrorCode.ObjectNotFound, e.ErrorCode, e.Message, "'ghost'", "'data'");
    }

    [Fact]
    public async Task A_request_whose_reply_was_lost_is_resent_and_applied_once()
    {
        await using FakeCluster cluster = new();
        int left = 3;
        List<bool> sentBefore = [];
        cluster.Osds[cluster.GetPrimary("log")].ChooseAction = op =>
        {
            sentBefore.Add(op.IsResend);
            return Interlocked.Decrement(ref left) >= 0 ? FakeOsdAction.ApplyAndDisconnect : FakeOsdAction.Reply;
        };

        for (int i = 0; i < 5; i++)
        {
            await cluster.Pool.AppendAsync("log", new byte[] { (byte)i }).WaitAsync(WaitTimeout);
        }

        Assert.Equal([false, true, true, true, false, false, false, false], sentBefore);
        Assert.Equal([0, 1, 2, 3, 4], await cluster.Pool.ReadAsync("log").WaitAsync(WaitTimeout));
    }

    /// <summary>A backoff shows that a copy was not executed.</summary>
    [Theory]
    [InlineData(false)]
    [InlineData(true)]
    public async Task An_expired_write_becomes_a_new_request_if_no_copy_was_executed(bool isAfterBackoff)
    {
        await using FakeCluster cluster = new();
        Queue<FakeOsdAction> actions = new(isAfterBackoff ? [FakeOsdAction.BackOffFromObject] : []);
        actions.Enqueue(FakeOsdAction.Expire);
        List<OsdOp> received = [];
        cluster.Osds[cluster.GetPrimary("log")].ChooseAction = op =>
        {
            received.Add(op);
            return actions.TryDequeue(out FakeOsdAction action) ? action : FakeOsdAction.Reply;
        };

        await cluster.Pool.AppendAsync("log", new byte[] { 1 }).WaitAsync(WaitTimeout);
        Assert.DoesNotContain(received, static op => op.IsResend);
        Assert.True(received[^1].Id.Sequence > received[^2].Id.Sequence);
        Assert.True(received[^1].Position > received[^2].Position);
        Assert.Equal([1], await cluster.Pool.ReadAsync("log").WaitAsync(WaitTimeout));
    }

    [Fact]
    public async Task An_expired_write_has_an_unknown_outcome_if_another_copy_may_have_been_executed()
    {
        await using FakeCluster cluster = new();
        Queue<FakeOsdAction> actions = new([FakeOsdAction.ApplyAndDisconnect, FakeOsdAction.Expire]);
        cluster.Osds[cluster.GetPrimary("log")].ChooseAction = _ =>
            actions.TryDequeue(out FakeOsdAction action) ? action : FakeOsdAction.Reply;

        CairnException e = await Assert.ThrowsAsync<CairnException>(() =>
            cluster.Pool.AppendAsync("log", new byte[] { 1 }).WaitAsync(WaitTimeout)
        );
        Assert.Equal(CairnStatus.OutcomeUnknown, e.Status);
        Assert.Equal([1], await cluster.Pool.ReadAsync("log").WaitAsync(WaitTimeout));
    }

    [Fact]
    public async Task Requests_on_one_object_stay_in_order_across_broken_connections()
    {
        await using FakeCluster cluster = new();
        Random random = new(1);
        foreach (FakeOsd osd in cluster.Osds)
        {
            osd.ChooseAction = _ =>
            {
                lock (random)
                {
                    return random.Next(40) switch
                    {
                        0 => FakeOsdAction.ApplyAndDisconnect,
                        1 => FakeOsdAction.Disconnect,
                        _ => FakeOsdAction.Reply,
                    };
                }
            };
        }

        Task[] appends =
        [
            .. Enumerable.Range(0, 200).Select(i => cluster.Pool.AppendAsync("log", new byte[] { (byte)i })),
        ];
        await Task.WhenAll(appends).WaitAsync(WaitTimeout);
        Assert.Equal(
            Enumerable.Range(0, 200).Select(i => (byte)i),
            cluster.Objects.GetData(new ObjectId(FakeCluster.PoolId, "", "log"))
        );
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
    public async Task A_request_that_would_make_an_OSD_close_the_connection_is_rejected_by_the_client(
        ObjectOperation operation,
        CairnStatus expected
    )
    {
        await using FakeCluster cluster = new();
        CairnException e = await Assert.ThrowsAsync<CairnException>(() =>
            cluster.Pool.OperateAsync("o", operation).WaitAsync(WaitTimeout)
        );
        Assert.Equal(expected, e.Status);
        Assert.All(cluster.Osds, static osd => Assert.Equal(0, osd.Received));
    }

    private static ObjectOperation Repeat(int count, Func<ObjectOperation, ObjectOperation> add) =>
        Enumerable.Range(0, count).Aggregate(new ObjectOperation(), (operation, _) => add(operation));

    [Fact]
    public async Task A_rejected_request_waits_for_the_map_of_the_OSD_and_goes_to_the_new_primary()
    {
        await using FakeCluster cluster = new();
        int old = cluster.GetPrimary("o");
        OsdMap next = cluster.CreateNextMap(m =>
            FakeCluster.WithOsd(m, old, s => s with { Up = false, DownAt = m.Epoch })
        );
        foreach (FakeOsd osd in cluster.Osds)
        {
            osd.Map = next; // The OSDs have the new map, but the client does not.
        }

        Task write = cluster.Pool.WriteFullAsync("o", new byte[] { 1 });
        await cluster.Osds[old].WaitForRequestsAsync(1).WaitAsync(WaitTimeout);
        Assert.False(write.IsCompleted);
        cluster.Publish(next);
        await write.WaitAsync(WaitTimeout);
        Assert.NotEqual(old, cluster.GetPrimary("o"));
    }

    [Fact]
    public async Task Requests_lost_by_a_dead_primary_are_resent_to_the_next_one_in_order()
    {
        await using FakeCluster cluster = new();
        int old = cluster.GetPrimary("log");
        cluster.Osds[old].ChooseAction = _ => FakeOsdAction.Ignore;
        Task[] appends =
        [
            .. Enumerable.Range(0, 100).Select(i => cluster.Pool.AppendAsync("log", new byte[] { (byte)i })),
        ];
        await cluster.Osds[old].WaitForRequestsAsync(100).WaitAsync(WaitTimeout);
        Assert.DoesNotContain(appends, a => a.IsCompleted);
        cluster.Publish(
            cluster.CreateNextMap(m => FakeCluster.WithOsd(m, old, s => s with { Up = false, DownAt = m.Epoch }))
        );
        await Task.WhenAll(appends).WaitAsync(WaitTimeout);
        Assert.Equal(
            Enumerable.Range(0, 100).Select(i => (byte)i),
            cluster.Objects.GetData(new ObjectId(FakeCluster.PoolId, "", "log"))
        );
    }

    [Fact]
    public async Task A_map_that_does_not_affect_the_PG_causes_no_resend()
    {
        await using FakeCluster cluster = new();
        int primary = cluster.GetPrimary("o");
        cluster.Osds[primary].ChooseAction = _ => FakeOsdAction.Ignore;
        Task write = cluster.Pool.WriteFullAsync("o", new byte[] { 1 });
        await cluster.Osds[primary].WaitForRequestsAsync(1).WaitAsync(WaitTimeout);
        cluster.Publish(cluster.CreateNextMap(m => m with { Flags = OsdMapFlags.NoOut }));
        cluster.Osds[primary].ChooseAction = _ => FakeOsdAction.Reply;
        // Write another object with the same primary over the same connection. If the first write had been resent, it
        // would have arrived earlier.
        string other = Enumerable.Range(0, 100).Select(i => $"p{i}").First(n => cluster.GetPrimary(n) == primary);
        await cluster.Pool.WriteFullAsync(other, new byte[] { 2 }).WaitAsync(WaitTimeout);
        Assert.Equal(2, cluster.Osds[primary].Received);
        Assert.False(write.IsCompleted);
    }

    [Fact]
    public async Task A_restarted_OSD_receives_the_requests_that_its_previous_incarnation_left_unanswered()
    {
        await using FakeCluster cluster = new(osds: 1);
        cluster.Osds[0].ChooseAction = _ => FakeOsdAction.Ignore;
        Task write = cluster.Pool.WriteFullAsync("o", new byte[] { 1 });
        await cluster.Osds[0].WaitForRequestsAsync(1).WaitAsync(WaitTimeout);
        cluster.Osds[0].ChooseAction = _ => FakeOsdAction.Reply;
        cluster.Publish(cluster.CreateNextMap(m => FakeCluster.WithOsd(m, 0, s => s with { UpFrom = m.Epoch.Next })));
        await write.WaitAsync(WaitTimeout);
    }

    [Fact]
    public async Task Without_a_primary_a_request_waits_for_one()
    {
        await using FakeCluster cluster = new(osds: 1);
        cluster.Publish(cluster.CreateNextMap(m => FakeCluster.WithOsd(m, 0, s => s with { Up = false })));
        Task write = cluster.Pool.WriteFullAsync("o", new byte[] { 1 });
        Assert.False(write.IsCompleted);
        cluster.Publish(
            cluster.CreateNextMap(m => FakeCluster.WithOsd(m, 0, s => s with { Up = true, UpFrom = m.Epoch.Next }))
        );
        await write.WaitAsync(WaitTimeout);
    }

    [Fact]
    public async Task A_request_without_a_reply_times_out_if_a_timeout_is_set()
    {
        await using FakeCluster cluster = new(1, new ObjecterOptions { OpTimeout = TimeSpan.FromHours(1) });
        cluster.Osds[0].ChooseAction = _ => FakeOsdAction.Ignore;
        Task write = cluster.Pool.WriteFullAsync("o", new byte[] { 1 });
        await cluster.Osds[0].WaitForRequestsAsync(1).WaitAsync(WaitTimeout);
        cluster.Clock.Later = TimeSpan.FromHours(1);
        OperationTimeoutException e = await Assert.ThrowsAsync<OperationTimeoutException>(() =>
            write.WaitAsync(WaitTimeout)
        );
        ErrorAssert.Is(ErrorCode.TimedOut, e.ErrorCode, e.Message, "osd.0");
        Assert.Equal(0, cluster.Objecter.InFlightCount);
    }

    [Fact]
    public async Task A_canceled_request_frees_its_slot_for_the_next()
    {
        await using FakeCluster cluster = new(1, new ObjecterOptions { MaxInFlightOps = 1 });
        cluster.Osds[0].ChooseAction = static op =>
            op.Object!.Name == "stuck" ? FakeOsdAction.Ignore : FakeOsdAction.Reply;
        using CancellationTokenSource cancel = new();
        Task stuck = cluster.Pool.WriteFullAsync("stuck", new byte[] { 1 }, cancel.Token);
        Task waiting = cluster.Pool.WriteFullAsync("next", new byte[] { 1 });
        await cluster.Osds[0].WaitForRequestsAsync(1).WaitAsync(WaitTimeout);
        Assert.Equal((1, 1), (cluster.Objecter.InFlightCount, cluster.Osds[0].Received));
        Assert.False(waiting.IsCompleted);
        await cancel.CancelAsync();
        await Assert.ThrowsAnyAsync<OperationCanceledException>(() => stuck.WaitAsync(WaitTimeout));
        await waiting.WaitAsync(WaitTimeout);
    }

    [Fact]
    public async Task Bytes_in_flight_stay_within_the_budget()
    {
        await using FakeCluster cluster = new(1, new ObjecterOptions { MaxInFlightBytes = 10_000 });
        cluster.Osds[0].ChooseAction = _ => FakeOsdAction.Ignore;
        Task[] writes = [.. Enumerable.Range(0, 5).Select(i => cluster.Pool.WriteFullAsync($"o{i}", new byte[4000]))];
        await cluster.Osds[0].WaitForRequestsAsync(2).WaitAsync(WaitTimeout);
        Assert.Equal(2, cluster.Objecter.InFlightCount);
        Assert.All(writes, w => Assert.False(w.IsCompleted));
    }

    [Fact]
    public async Task Requests_and_contexts_never_reach_a_pool_of_another_history_that_has_the_same_ID()
    {
        await using FakeCluster cluster = new(1);
        ulong sentIdentity = 0;
        cluster.Osds[0].ChooseAction = op =>
        {
            sentIdentity = op.PoolIdentity;
            return FakeOsdAction.Ignore;
        };
        Task write = cluster.Pool.WriteFullAsync("o", new byte[] { 1 });
        await cluster.Osds[0].WaitForRequestsAsync(1).WaitAsync(WaitTimeout);
        Assert.Equal(FakeCluster.PoolIdentity, sentIdentity);

        cluster.Osds[0].ChooseAction = _ => FakeOsdAction.Reply;
        cluster.Objecter.OnMapHistoryReset();
        cluster.Publish(
            cluster.Map with
            {
                PoolIdentities = cluster.Map.PoolIdentities.SetItem(FakeCluster.PoolId, 7),
            }
        );
        await Assert.ThrowsAsync<PoolNotFoundException>(() => write.WaitAsync(WaitTimeout));
        PoolContext copy = cluster.Pool.WithNamespace("n");
        await Assert.ThrowsAsync<PoolNotFoundException>(() => copy.AtSnapshot(1).ReadAsync("o").WaitAsync(WaitTimeout));
        await Assert.ThrowsAsync<PoolNotFoundException>(() =>
            copy.FindObjectsAsync(["o"], default).WaitAsync(WaitTimeout)
        );
        await Assert.ThrowsAsync<PoolNotFoundException>(() => copy.CreateSnapshotAsync().WaitAsync(WaitTimeout));
        Assert.Equal(1, cluster.Osds[0].Received);
    }

    [Fact]
    public async Task Removing_a_pool_fails_its_pending_requests()
    {
        await using FakeCluster cluster = new(1);
        cluster.Osds[0].ChooseAction = _ => FakeOsdAction.Ignore;
        Task write = cluster.Pool.WriteFullAsync("o", new byte[] { 1 });
        await cluster.Osds[0].WaitForRequestsAsync(1).WaitAsync(WaitTimeout);
        cluster.Publish(cluster.CreateNextMap(m => m with { Pools = m.Pools.Clear() }));
        await Assert.ThrowsAsync<PoolNotFoundException>(() => write.WaitAsync(WaitTimeout));
        await Assert.ThrowsAsync<PoolNotFoundException>(() => cluster.Pool.ReadAsync("o").WaitAsync(WaitTimeout));
    }

    [Fact]
    public async Task A_listing_returns_every_object_of_its_namespace_once()
    {
        await using FakeCluster cluster = new();
        PoolContext other = cluster.Pool.WithNamespace("other");
        for (int i = 0; i < 200; i++)
        {
            await (i % 4 == 0 ? other : cluster.Pool).WriteFullAsync($"o{i}", new byte[] { 1 }).WaitAsync(WaitTimeout);
        }

        Assert.Equal(
            Enumerable.Range(0, 200).Where(i => i % 4 != 0).Select(i => $"o{i}").Order(StringComparer.Ordinal),
            (await cluster.Pool.ListObjectsAsync().ToListAsync()).Select(id => id.Name).Order(StringComparer.Ordinal)
        );
        Assert.Equal(200, (await cluster.Pool.ListAllObjectsAsync().ToListAsync()).Distinct().Count());
    }

    [Fact]
    public async Task Names_are_validated_before_anything_is_sent()
    {
        await using FakeCluster cluster = new();
        CairnException e = await Assert.ThrowsAsync<CairnException>(() =>
            cluster.Pool.WriteFullAsync(new string('x', 2049), new byte[1])
        );
        Assert.Equal(CairnStatus.NameTooLong, e.Status);
        await Assert.ThrowsAsync<CairnException>(() => cluster.Pool.WriteFullAsync("", new byte[1]));
        Assert.Equal(0, cluster.Osds.Sum(o => o.Received));
    }

    /// <summary>In UTF-8 they would all become U+FFFD, and so name the same object or key.</summary>
    [Fact]
    public async Task A_name_with_an_unpaired_surrogate_is_rejected()
    {
        await using FakeCluster cluster = new();
        foreach (string half in new[] { "\ud83d", "\udca9\ud83d" })
        {
            CairnException e = await Assert.ThrowsAsync<CairnException>(() =>
                cluster.Pool.WriteFullAsync(half, new byte[1])
            );
            Assert.Equal(CairnStatus.InvalidArgument, e.Status);
            e = await Assert.ThrowsAsync<CairnException>(() => cluster.Pool.SetXattrAsync("o", half, new byte[1]));
            Assert.Equal(CairnStatus.InvalidArgument, e.Status);
        }

        await cluster.Pool.WriteFullAsync("\ud83d\udca9", new byte[1]);
    }

    [Fact]
    public async Task Disposing_fails_the_operations_in_flight()
    {
        FakeCluster cluster = new(1);
        cluster.Osds[0].ChooseAction = _ => FakeOsdAction.Ignore;
        Task write = cluster.Pool.WriteFullAsync("o", new byte[] { 1 });
        await cluster.Osds[0].WaitForRequestsAsync(1).WaitAsync(WaitTimeout);
        await cluster.DisposeAsync();
        await Assert.ThrowsAsync<ObjectDisposedException>(() => write.WaitAsync(WaitTimeout));
    }

    [Fact]
    public async Task Waiting_for_a_map_fails_after_disposal()
    {
        FakeCluster cluster = new(1);
        await cluster.DisposeAsync();
        await Assert.ThrowsAsync<ObjectDisposedException>(() =>
            cluster.Objecter.WaitForMapAsync(cluster.Map.Epoch.Next, CancellationToken.None).WaitAsync(WaitTimeout)
        );
    }

    [Fact]
    public async Task Steps_added_after_submission_do_not_affect_the_submitted_operation()
    {
        await using FakeCluster cluster = new(1);
        cluster.Publish(cluster.CreateNextMap(m => FakeCluster.WithOsd(m, 0, s => s with { Up = false })));
        ObjectOperation operation = new ObjectOperation().WriteFull(new byte[] { 1 });
        Task first = cluster.Pool.OperateAsync("o", operation);
        operation.Append(new byte[] { 2 });
        cluster.Publish(
            cluster.CreateNextMap(m => FakeCluster.WithOsd(m, 0, s => s with { Up = true, UpFrom = m.Epoch.Next }))
        );
        await first.WaitAsync(WaitTimeout);
        Assert.Equal([1], await cluster.Pool.ReadAsync("o").WaitAsync(WaitTimeout));
    }

    /// <summary>
    /// Regression test: each canceled operation used to be found by a linear search of the queue, which took minutes.
    /// </summary>
    [Fact]
    public async Task Many_queued_operations_can_be_canceled_quickly()
    {
        await using FakeCluster cluster = new(1, new ObjecterOptions { MaxInFlightOps = 1 });
        cluster.Osds[0].ChooseAction = static op =>
            op.Object!.Name == "stuck" ? FakeOsdAction.Ignore : FakeOsdAction.Reply;
        using CancellationTokenSource stop = new();
        Task stuck = cluster.Pool.WriteFullAsync("stuck", new byte[] { 1 }, stop.Token);
        Task[] waiting = [.. Enumerable.Range(0, 200_000).Select(_ => cluster.Pool.StatAsync("o", stop.Token))];
        Task next = cluster.Pool.WriteFullAsync("next", new byte[] { 1 });
        Task stopped = stop.CancelAsync();
        await next.WaitAsync(WaitTimeout);
        await stopped;
        await Assert.ThrowsAnyAsync<OperationCanceledException>(() => Task.WhenAll(waiting).WaitAsync(WaitTimeout));
        await Assert.ThrowsAnyAsync<OperationCanceledException>(() => stuck);
    }

    [Fact]
    public async Task Requests_rejected_by_an_OSD_whose_map_is_not_newer_are_resent_in_order()
    {
        await using FakeCluster cluster = new();
        int primary = cluster.GetPrimary("log");
        FakeOsd osd = cluster.Osds[primary];
        // These are all submitted before the first completes, and complete in order. That leaves free slots in the
        // table, which are reused in reverse order.
        await Task.WhenAll(Enumerable.Range(0, 20).Select(_ => cluster.Pool.WriteFullAsync("log", Array.Empty<byte>())))
            .WaitAsync(WaitTimeout);
        OsdMap map = cluster.Map;
        osd.Map = FakeCluster.WithOsd(map, primary, static s => s with { Up = false });
        int before = osd.Received;
        Task[] appends =
        [
            .. Enumerable.Range(0, 20).Select(i => cluster.Pool.AppendAsync("log", new byte[] { (byte)i })),
        ];
        await osd.WaitForRequestsAsync(before + 20).WaitAsync(WaitTimeout);
        osd.Map = map;
        await Task.WhenAll(appends).WaitAsync(WaitTimeout);
        Assert.Equal(
            Enumerable.Range(0, 20).Select(static i => (byte)i),
            cluster.Objects.GetData(new ObjectId(FakeCluster.PoolId, "", "log"))
        );
    }

    /// <summary>
    /// An administrator starts an OSD with the wrong ms_mode, notices and fixes it. Block devices must not be affected.
    /// </summary>
    [Fact]
    public async Task Volume_operations_wait_for_an_OSD_that_has_the_wrong_mode()
    {
        await using FakeCluster cluster = new(1, clientMode: DataPlaneMode.Secure);
        PoolContext volume = cluster.Pool.WithNamespace("volume:v");
        await volume.WriteFullAsync("o", new byte[] { 1 }).WaitAsync(WaitTimeout);
        using IDisposable old = cluster.ImpersonateOsdInCrcMode(0);
        Task<byte[]> reading = volume.ReadAsync("o");
        Task writing = volume.WriteFullAsync("p", new byte[] { 2 });
        Task finding = volume.FindObjectsAsync(["o"], CancellationToken.None);
        await Assert.ThrowsAsync<CairnException>(() => cluster.Pool.ReadAsync("o").WaitAsync(WaitTimeout));
        Assert.False(reading.IsCompleted || writing.IsCompleted || finding.IsCompleted);
        await cluster.RestartOsdAsync(0, DataPlaneMode.Crc);
        await writing.WaitAsync(WaitTimeout);
        await finding.WaitAsync(WaitTimeout);
        Assert.Equal([1], await reading.WaitAsync(WaitTimeout));
    }

    /// <summary>
    /// A client that loses a namespace and reacquires it must not get its earlier writes applied, regardless of the map
    /// that they are resent with.
    /// </summary>
    [Fact]
    public async Task A_request_resent_with_a_newer_map_keeps_its_original_start_epoch()
    {
        await using FakeCluster cluster = new(1);
        List<(uint Begun, uint Sent)> seen = [];
        cluster.Osds[0].ChooseAction = op =>
        {
            seen.Add((op.StartEpoch.Value, op.MapEpoch.Value));
            return seen.Count == 1 ? FakeOsdAction.Ignore : FakeOsdAction.Reply;
        };
        Task writing = cluster.Pool.WriteFullAsync("o", new byte[] { 1 });
        await cluster.Osds[0].WaitForRequestsAsync(1).WaitAsync(WaitTimeout);

        // An epoch was skipped, so everything is resent.
        cluster.Publish(cluster.Map with { Epoch = cluster.Map.Epoch.Next.Next });
        await writing.WaitAsync(WaitTimeout);
        Assert.Equal((10u, 10u), seen[0]);
        Assert.Equal((10u, cluster.Map.Epoch.Value), seen[1]);
    }

    [Fact]
    public async Task An_OSD_with_the_wrong_mode_causes_an_error_instead_of_a_wait()
    {
        await using FakeCluster cluster = new(1, clientMode: DataPlaneMode.Secure);
        using IDisposable old = cluster.ImpersonateOsdInCrcMode(0);
        CairnException e = await Assert.ThrowsAsync<CairnException>(() =>
            cluster.Pool.WriteFullAsync("o", new byte[] { 1 }).WaitAsync(WaitTimeout)
        );
        Assert.Contains("osd.0", e.Message, StringComparison.Ordinal);
        Assert.Contains("ms_mode", e.Message, StringComparison.Ordinal);
    }

    [Fact]
    public async Task The_timeout_message_of_a_queued_operation_names_the_in_flight_limit()
    {
        await using FakeCluster cluster = new(
            1,
            new ObjecterOptions { MaxInFlightOps = 1, OpTimeout = TimeSpan.FromHours(1) }
        );
        cluster.Osds[0].ChooseAction = _ => FakeOsdAction.Ignore;
        Task[] writes = [.. Enumerable.Range(0, 3).Select(i => cluster.Pool.WriteFullAsync($"o{i}", new byte[] { 1 }))];
        cluster.Clock.Later = TimeSpan.FromHours(1);
        await Assert.ThrowsAsync<OperationTimeoutException>(() => Task.WhenAll(writes).WaitAsync(WaitTimeout));
        Assert.Contains(writes, static w =>
            w.Exception!.InnerException!.Message.Contains("objecter_inflight_ops", StringComparison.Ordinal)
        );
    }

    /// <summary>
    /// A new interval causes a resend just as the OSD replies to the first attempt. The second attempt still references
    /// the caller's buffer.
    /// </summary>
    [Fact]
    public async Task A_write_completes_only_when_no_attempt_is_still_being_sent()
    {
        await using FakeCluster cluster = new(1, mode: DataPlaneMode.Secure);
        await cluster.Pool.WriteFullAsync("o", new byte[] { 1 }).WaitAsync(WaitTimeout); // Establish the connection.
        using ManualResetEventSlim sentAgain = new(),
            proceed = new();
        cluster.Osds[0].RepliesImmediately = true;
        cluster.Osds[0].ChooseAction = op =>
        {
            (op.Object!.Name == "gate" ? proceed : sentAgain).Wait();
            return FakeOsdAction.Reply;
        };
        byte[] data = new byte[64 << 20]; // Larger than the socket buffers.
        Task write = cluster.Pool.WriteFullAsync("o", data);
        Task gate = cluster.Pool.WriteFullAsync("gate", new byte[] { 1 });
        OsdMap next = cluster.CreateNextMap(static m =>
            m with
            {
                Pools = m.Pools.SetItem(FakeCluster.PoolId, m.Pools[FakeCluster.PoolId] with { MinSize = 2 }),
            }
        );
        cluster.Objecter.OnMap(next);
        sentAgain.Set();
        while (cluster.Objecter.InFlightCount > 1)
        {
            await Task.Yield();
        }

        bool wasCompleted = write.IsCompleted;
        proceed.Set();
        await Task.WhenAll(write, gate).WaitAsync(WaitTimeout);
        Assert.False(wasCompleted);
    }

    [Fact]
    public async Task A_continuation_may_block()
    {
        await using FakeCluster cluster = new(1);
        await Task.WhenAll(Enumerable.Range(0, 8).Select(i => WriteTwiceAsync(cluster.Pool, $"o{i}")))
            .WaitAsync(WaitTimeout);

        static async Task WriteTwiceAsync(PoolContext pool, string name)
        {
            await pool.WriteFullAsync(name, new byte[] { 1 }).ConfigureAwait(false);
            pool.WriteFullAsync(name, new byte[] { 2 }).Wait();
        }
    }

    [Fact]
    public async Task Threads_can_block_until_operations_complete()
    {
        await using FakeCluster cluster = new(3);
        await Task.WhenAll(
                Enumerable
                    .Range(0, 8)
                    .Select(i =>
                        Task.Factory.StartNew(() => Use(cluster.Pool, $"o{i}"), TaskCreationOptions.LongRunning)
                    )
            )
            .WaitAsync(WaitTimeout);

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

    /// <summary>Small writes from continuations wait for those in flight, but not indefinitely.</summary>
    [Fact]
    public async Task One_unanswered_write_does_not_hold_up_others()
    {
        await using FakeCluster cluster = new(1);
        cluster.Osds[0].ChooseAction = static op =>
            op.Object!.Name == "silent" ? FakeOsdAction.Ignore : FakeOsdAction.Reply;
        Task silent = cluster.Pool.WriteFullAsync("silent", new byte[] { 1 });
        await WriteManyAsync(cluster.Pool).WaitAsync(WaitTimeout);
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
    public async Task An_omap_key_can_be_requested_twice()
    {
        await using FakeCluster cluster = new(1);
        await cluster.Pool.SetOmapAsync("o", [new("a", default), new("b", default)]).WaitAsync(WaitTimeout);
        Assert.Equal(
            ["a", "b"],
            (await cluster.Pool.GetOmapAsync("o", ["a", "b", "a"]).WaitAsync(WaitTimeout)).Keys.Order(
                StringComparer.Ordinal
            )
        );
    }
}
