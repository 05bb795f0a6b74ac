using System.Threading.Channels;
using Cairn.Common;
using Cairn.Crush;
using Cairn.Maps;
using Cairn.Maps.Commands;
using Cairn.Maps.Monitors;
using Cairn.Messaging.ControlPlane;
using Grpc.Core;
using Microsoft.Extensions.Logging.Abstractions;

namespace Cairn.Messaging.Tests.ControlPlane;

public sealed class MonitorSessionTests : IMapSink, IDisposable
{
    private static readonly TimeSpan WaitTimeout = Hang.Limit;
    private readonly TestCluster _cluster = new();
    private readonly Channel<OsdMap> _maps = Channel.CreateUnbounded<OsdMap>();

    public void Dispose() => _cluster.Dispose();

    void IMapSink.OnMap(OsdMap map) => _maps.Writer.TryWrite(map);

    [Fact]
    public async Task Maps_are_delivered_in_epoch_order()
    {
        await using FakeMonitor monitor = Monitor();
        await using MonitorSession session = Session(monitor);
        OsdMap first = Map(5),
            second = CreateNextMap(first),
            third = CreateNextMap(second);
        session.Subscribe(null, this);
        monitor.Send(first, OsdMapIncremental.FromDiff(first, second));
        monitor.Send(null, OsdMapIncremental.FromDiff(second, third));
        await ExpectAsync(5u, 6, 7);
    }

    [Fact]
    public async Task A_broken_subscription_resumes_on_another_monitor_from_the_last_epoch()
    {
        await using FakeMonitor a = Monitor(),
            b = Monitor();
        await using MonitorSession session = Session(a, b);
        OsdMap first = Map(5),
            second = CreateNextMap(first);
        a.Map = b.Map = first;
        session.Subscribe(null, this);
        await ExpectAsync(5u);
        (FakeMonitor now, FakeMonitor other) = await FindSubscribedMonitorAsync(a, b);
        other.Map = null;
        // This monitor stays unresponsive, however slow the other one is.
        now.BeforeReply = static canceled => new TaskCompletionSource().Task.WaitAsync(canceled);
        now.BreakSubscription();
        while (await other.Subscriptions.Reader.ReadAsync().AsTask().WaitAsync(WaitTimeout) != 5u)
        {
            // That was an earlier subscription that arrived late.
        }

        other.Send(null, OsdMapIncremental.FromDiff(first, second));
        await ExpectAsync(6u);
    }

    /// <summary>None of the configured monitors is left, as after replacing all of them one by one.</summary>
    [Fact]
    public async Task The_monitors_in_the_map_are_used_when_the_configured_monitors_no_longer_exist()
    {
        FakeMonitor configured = Monitor();
        await using FakeMonitor now = Monitor();
        await using MonitorSession session = Session(configured);
        OsdMap first = Map(5) with
        {
            Monitors = MonitorMap.Create([new MonitorEntry("d", now.Address.ToString(), "127.0.0.1:1")]),
        };
        session.Subscribe(null, this);
        configured.Send(first);
        await ExpectAsync(5u);
        await configured.DisposeAsync();
        Assert.Equal(5u, await now.Subscriptions.Reader.ReadAsync().AsTask().WaitAsync(WaitTimeout));
        Assert.Equal(
            "done",
            (await session.SubmitCommandAsync(new Command { OsdIn = new OsdIn() }, CancellationToken.None)).Message
        );
        Assert.Single(now.Commands);
    }

    [Fact]
    public async Task A_subscription_that_is_temporarily_rejected_resumes()
    {
        await using FakeMonitor monitor = Monitor();
        await using MonitorSession session = Session(monitor);
        OsdMap first = Map(5),
            second = CreateNextMap(first);
        session.Subscribe(null, this);
        monitor.Send(first);
        await ExpectAsync(5u);
        int refused = 0;
        monitor.BeforeReply = _ =>
            refused++ == 0
                ? throw new RpcException(new Status(StatusCode.PermissionDenied, "its capabilities were taken away"))
                : Task.CompletedTask;
        monitor.BreakSubscription();
        monitor.Send(null, OsdMapIncremental.FromDiff(first, second));
        await ExpectAsync(6u);
        Assert.Equal(2, refused);
    }

    [Fact]
    public async Task A_map_is_delivered_again_if_the_sink_has_thrown()
    {
        await using FakeMonitor monitor = Monitor();
        await using MonitorSession session = Session(monitor);
        monitor.Map = Map(5);

        session.Subscribe(null, new SinkThatFailsOnce(this));

        await ExpectAsync(5u);
    }

    [Fact]
    public async Task An_incremental_that_does_not_apply_triggers_a_full_map_request()
    {
        await using FakeMonitor monitor = Monitor();
        await using MonitorSession session = Session(monitor);
        OsdMap first = Map(5),
            divergent = CreateNextMap(Map(5) with { Flags = OsdMapFlags.Pause });
        session.Subscribe(null, this);
        await monitor.Subscriptions.Reader.ReadAsync().AsTask().WaitAsync(WaitTimeout);
        monitor.Send(
            first,
            OsdMapIncremental.FromDiff(Map(5) with { Flags = OsdMapFlags.Pause }, divergent with { MaxPoolId = 9 })
        );
        await ExpectAsync(5u);
        Assert.Equal(0u, await monitor.Subscriptions.Reader.ReadAsync().AsTask().WaitAsync(WaitTimeout));
        monitor.Send(divergent);
        await ExpectAsync(6u);
    }

    [Fact]
    public async Task Monitors_that_lost_map_history_are_ignored_until_the_correct_monitors_return()
    {
        await using FakeMonitor monitor = Monitor();
        await using MonitorSession session = Session(monitor);
        OsdMap first = Map(5),
            second = CreateSuccessor(first),
            third = CreateSuccessor(second);
        OsdMap other = (first with { Flags = OsdMapFlags.Pause }).AsSuccessorOf(first);
        session.Subscribe(null, this);
        monitor.Send(second);
        await ExpectAsync(6u);
        Assert.Equal(0u, await monitor.Subscriptions.Reader.ReadAsync().AsTask().WaitAsync(WaitTimeout));

        monitor.Send(null, OsdMapIncremental.FromDiff(other, CreateSuccessor(other)));
        // The session resubscribes from its own map.
        Assert.Equal(6u, await monitor.Subscriptions.Reader.ReadAsync().AsTask().WaitAsync(WaitTimeout));
        monitor.Send(CreateSuccessor(CreateSuccessor(other)), past: other.Version);
        Assert.Equal(6u, await monitor.Subscriptions.Reader.ReadAsync().AsTask().WaitAsync(WaitTimeout));

        monitor.Send(null, OsdMapIncremental.FromDiff(second, third));
        Assert.Equal(third, await _maps.Reader.ReadAsync().AsTask().WaitAsync(WaitTimeout));
    }

    /// <summary>Monitors whose epoch is lower than the client's send it nothing.</summary>
    [Theory]
    [InlineData(4u)]
    [InlineData(7u)]
    public async Task A_client_switches_to_another_history_only_when_most_OSDs_confirm_it(uint otherEpoch)
    {
        await using FakeMonitor monitor = Monitor();
        await using MonitorSession session = Session(monitor);
        OsdMap other = Map(otherEpoch);
        monitor.Map = CreateSuccessor(Map(5));
        session.Subscribe(null, this);
        await ExpectAsync(6u);

        monitor.Map = other;
        monitor.HistoryLoss = "";
        monitor.Confirmed = (other, false);
        monitor.BreakSubscription();
        uint[] expected = [0, 6, 6, 6];
        foreach (uint have in expected)
        {
            Assert.Equal(have, await monitor.Subscriptions.Reader.ReadAsync().AsTask().WaitAsync(WaitTimeout));
        }

        Assert.False(_maps.Reader.TryRead(out _));
        monitor.Confirmed = (other, true);
        await ExpectAsync(otherEpoch);
    }

    [Fact]
    public async Task A_client_that_switches_histories_ignores_a_monitor_that_lacks_the_confirmed_map()
    {
        await using FakeMonitor monitor = Monitor();
        await using MonitorSession session = Session(monitor);
        session.Subscribe(null, this);
        monitor.Send(CreateSuccessor(Map(5)));
        await ExpectAsync(6u);
        await monitor.Subscriptions.Reader.ReadAsync().AsTask().WaitAsync(WaitTimeout);

        monitor.HistoryLoss = "";
        monitor.Confirmed = (Map(8), true);
        foreach (OsdMap offered in (OsdMap[])[Map(7), Map(7)])
        {
            monitor.Send(offered);
            Assert.Equal(0u, await monitor.Subscriptions.Reader.ReadAsync().AsTask().WaitAsync(WaitTimeout));
        }

        monitor.Map = Map(9);
        monitor.BreakSubscription();
        await ExpectAsync(9u);
    }

    [Fact]
    public async Task A_command_is_retried_with_the_same_ID_until_it_succeeds()
    {
        await using FakeMonitor a = Monitor(),
            b = Monitor();
        await using MonitorSession session = Session(a, b);
        int left = 3;
        a.CreateResult = b.CreateResult = () =>
            Interlocked.Decrement(ref left) >= 0
                ? throw new RpcException(new Status(StatusCode.Unavailable, "no leader"))
                : new CommandResult { Status = CommandStatus.Ok, Message = "done" };
        CommandResult result = await session
            .SubmitCommandAsync(new Command { OsdIn = new OsdIn() }, CancellationToken.None)
            .WaitAsync(WaitTimeout);
        Assert.Equal("done", result.Message);

        // If the fourth call is slow, it is also sent to the other monitor.
        Assert.InRange(a.Commands.Count + b.Commands.Count, 4, 5);
        Assert.Single(a.Commands.Concat(b.Commands).Distinct());
        Assert.Equal(EntityName.Client("admin"), a.Commands.Concat(b.Commands).First().From);
    }

    [Fact]
    public async Task A_command_gets_a_stamp_once_and_an_unknown_outcome_is_an_error()
    {
        await using FakeMonitor monitor = Monitor();
        await using MonitorSession session = Session(monitor);
        monitor.CreateResult = () =>
            new CommandResult
            {
                Status = monitor.Commands.Count == 1 ? CommandStatus.StampRequired : CommandStatus.OutcomeUnknown,
                Message = "check it",
                Stamp = new SessionStamp { Count = (ulong)monitor.Commands.Count },
            };

        MonitorException e = await Assert.ThrowsAsync<MonitorException>(() =>
            session.SubmitCommandAsync(new Command(), CancellationToken.None).WaitAsync(WaitTimeout)
        );

        ErrorAssert.Is(ErrorCode.OutcomeUnknown, e, "check it");
        Assert.Equal([null, 1ul], monitor.Commands.Select(static sent => sent.Item2.Session.Stamp?.Count));
    }

    [Fact]
    public async Task A_command_that_is_submitted_twice_gets_two_IDs()
    {
        await using FakeMonitor monitor = Monitor();
        await using MonitorSession session = Session(monitor);
        Command command = new() { OsdIn = new OsdIn() };
        await session.SubmitCommandAsync(command, CancellationToken.None).WaitAsync(WaitTimeout);
        await session.SubmitCommandAsync(command, CancellationToken.None).WaitAsync(WaitTimeout);
        Assert.Equal(2, monitor.Commands.Distinct().Count());
    }

    [Theory]
    [InlineData(1)]
    [InlineData(2)]
    public async Task A_slow_request_is_also_sent_to_another_monitor_and_the_first_reply_wins(int answering)
    {
        await using FakeMonitor a = Monitor(),
            b = Monitor();
        await using MonitorSession session = Session(a, b);
        int callCount = 0;
        TaskCompletionSource both = new(TaskCreationOptions.RunContinuationsAsynchronously);
        a.BeforeReply = b.BeforeReply = async canceled =>
        {
            int number = Interlocked.Increment(ref callCount);
            if (number == 2)
            {
                both.SetResult();
            }

            // The other call never completes; it waits until the caller cancels it.
            await (number == answering ? both.Task : new TaskCompletionSource().Task.WaitAsync(canceled));
        };

        CommandResult result = await session
            .SubmitCommandAsync(new Command { OsdIn = new OsdIn() }, CancellationToken.None)
            .WaitAsync(WaitTimeout);

        Assert.Equal("done", result.Message);
        Assert.Equal((1, 1), (a.Commands.Count, b.Commands.Count));
        Assert.Single(a.Commands.Concat(b.Commands).Distinct());
    }

    [Fact]
    public async Task A_subscription_fails_over_from_an_unresponsive_monitor()
    {
        await using FakeMonitor a = Monitor(),
            b = Monitor();
        await using MonitorSession session = Session(a, b);
        int callCount = 0;
        a.BeforeReply = b.BeforeReply = canceled =>
            Interlocked.Increment(ref callCount) == 1
                ? new TaskCompletionSource().Task.WaitAsync(canceled)
                : Task.CompletedTask;
        a.Map = b.Map = Map(5);
        session.Subscribe(null, this);
        await ExpectAsync(5u);
    }

    [Fact]
    public async Task A_call_fails_with_a_clear_message_if_no_monitor_is_reachable()
    {
        FakeMonitor gone = Monitor();
        await gone.DisposeAsync();
        await using MonitorSession session = Session(TimeSpan.FromSeconds(3), gone);
        MonitorException e = await Assert.ThrowsAsync<MonitorException>(() =>
            session.SubmitCommandAsync(new Command(), CancellationToken.None).WaitAsync(WaitTimeout)
        );
        Assert.Equal(StatusCode.Unavailable, e.Status);
        ErrorAssert.Is(ErrorCode.MonitorUnreachable, e, "3", $"{gone.Address}");
    }

    [Fact]
    public async Task A_rejected_command_is_not_retried()
    {
        await using FakeMonitor monitor = Monitor();
        await using MonitorSession session = Session(monitor);
        monitor.CreateResult = () =>
            throw new RpcException(new Status(StatusCode.PermissionDenied, "client.admin may not"));
        MonitorException e = await Assert.ThrowsAsync<MonitorException>(() =>
            session.SubmitCommandAsync(new Command(), CancellationToken.None).WaitAsync(WaitTimeout)
        );
        Assert.Equal((StatusCode.PermissionDenied, "client.admin may not"), (e.Status, e.Message));
        Assert.Single(monitor.Commands);
    }

    [Fact]
    public async Task An_OSD_at_a_monitor_address_is_not_accepted_as_a_monitor()
    {
        await using FakeMonitor impostor = new(_cluster.IssueIdentity(EntityName.Osd(1)));
        await using MonitorSession session = Session(TimeSpan.FromSeconds(3), impostor);
        await Assert.ThrowsAsync<MonitorException>(() =>
            session.SubmitCommandAsync(new Command(), CancellationToken.None).WaitAsync(WaitTimeout)
        );
        Assert.Empty(impostor.Commands);
    }

    /// <summary>
    /// If the first reply was slow, both monitors were contacted, and one of the calls has been canceled.
    /// </summary>
    private static async Task<(FakeMonitor Followed, FakeMonitor Other)> FindSubscribedMonitorAsync(
        FakeMonitor a,
        FakeMonitor b
    )
    {
        bool isA = a.Subscriptions.Reader.TryRead(out _);
        if (isA && b.Subscriptions.Reader.TryRead(out _))
        {
            Task leftA = a.EndedSubscriptions.Reader.ReadAsync().AsTask(),
                leftB = b.EndedSubscriptions.Reader.ReadAsync().AsTask();
            isA = await Task.WhenAny(leftA, leftB).WaitAsync(WaitTimeout) == leftB;
        }

        return isA ? (a, b) : (b, a);
    }

    private FakeMonitor Monitor() => new(_cluster.IssueIdentity(EntityName.Monitor("a")));

    private MonitorSession Session(params FakeMonitor[] monitors) => Session(WaitTimeout, monitors);

    private MonitorSession Session(TimeSpan limit, params FakeMonitor[] monitors) =>
        new(
            [.. monitors.Select(m => m.Address)],
            _cluster.IssueIdentity(EntityName.Client("admin")),
            _cluster.Fsid,
            limit,
            NullLogger.Instance
        );

    private OsdMap Map(uint epoch) =>
        new()
        {
            Fsid = _cluster.Fsid,
            Epoch = new Epoch(epoch),
            Crush = CrushMap.CreateDefault(),
        };

    private static OsdMap CreateSuccessor(OsdMap map) => map.AsSuccessorOf(map);

    private static OsdMap CreateNextMap(OsdMap map) =>
        map with
        {
            Epoch = map.Epoch.Next,
            MaxPoolId = map.MaxPoolId + 1,
        };

    private async Task ExpectAsync(params uint[] epochs)
    {
        foreach (uint epoch in epochs)
        {
            Assert.Equal(epoch, (await _maps.Reader.ReadAsync().AsTask().WaitAsync(WaitTimeout)).Epoch.Value);
        }
    }

    private sealed class SinkThatFailsOnce(IMapSink inner) : IMapSink
    {
        private bool _hasFailed;

        public void OnMap(OsdMap map)
        {
            if (!_hasFailed)
            {
                _hasFailed = true;
                throw new InvalidOperationException("the sink has a bug");
            }

            inner.OnMap(map);
        }
    }
}
