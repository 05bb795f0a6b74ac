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
    private static readonly TimeSpan Patience = Hang.Limit;
    private readonly TestCluster _cluster = new();
    private readonly Channel<OsdMap> _maps = Channel.CreateUnbounded<OsdMap>();

    public void Dispose() => _cluster.Dispose();

    void IMapSink.OnMap(OsdMap map) => _maps.Writer.TryWrite(map);

    [Fact]
    public async Task Maps_come_epoch_by_epoch()
    {
        await using FakeMonitor monitor = Monitor();
        await using MonitorSession session = Session(monitor);
        OsdMap first = Map(5), second = Next(first), third = Next(second);
        session.Subscribe(null, this);
        monitor.Send(first, OsdMapIncremental.Between(first, second));
        monitor.Send(null, OsdMapIncremental.Between(second, third));
        await ExpectAsync(5u, 6, 7);
    }

    [Fact]
    public async Task A_broken_subscription_goes_on_at_another_monitor_from_the_epoch_reached()
    {
        await using FakeMonitor a = Monitor(), b = Monitor();
        await using MonitorSession session = Session(a, b);
        OsdMap first = Map(5), second = Next(first);
        a.Map = b.Map = first;
        session.Subscribe(null, this);
        await ExpectAsync(5u);
        (FakeMonitor now, FakeMonitor other) = await FollowedAsync(a, b);
        other.Map = null;
        now.Hold = static hungUp => new TaskCompletionSource().Task.WaitAsync(hungUp); // It stays away, however slow the other is.
        now.Break();
        while (await other.Subscriptions.Reader.ReadAsync().AsTask().WaitAsync(Patience) != 5u)
        {
            // That was before, and came late.
        }

        other.Send(null, OsdMapIncremental.Between(first, second));
        await ExpectAsync(6u);
    }

    /// <summary>None of those that the configuration names is left, as after all were replaced one by one.</summary>
    [Fact]
    public async Task The_monitors_of_the_map_are_asked_when_those_of_the_configuration_are_gone()
    {
        FakeMonitor configured = Monitor();
        await using FakeMonitor now = Monitor();
        await using MonitorSession session = Session(configured);
        OsdMap first = Map(5) with { Monitors = MonitorMap.Of([new MonitorEntry("d", now.Address.ToString(), "127.0.0.1:1")]) };
        session.Subscribe(null, this);
        configured.Send(first);
        await ExpectAsync(5u);
        await configured.DisposeAsync();
        Assert.Equal(5u, await now.Subscriptions.Reader.ReadAsync().AsTask().WaitAsync(Patience));
        Assert.Equal("done", (await session.SubmitAsync(new Command { OsdIn = new OsdIn() }, CancellationToken.None)).Message);
        Assert.Single(now.Commands);
    }

    [Fact]
    public async Task A_subscription_that_is_refused_for_a_while_goes_on()
    {
        await using FakeMonitor monitor = Monitor();
        await using MonitorSession session = Session(monitor);
        OsdMap first = Map(5), second = Next(first);
        session.Subscribe(null, this);
        monitor.Send(first);
        await ExpectAsync(5u);
        int refused = 0;
        monitor.Hold =
            _ => refused++ == 0 ? throw new RpcException(new Status(StatusCode.PermissionDenied, "its capabilities were taken away"))
            : Task.CompletedTask;
        monitor.Break();
        monitor.Send(null, OsdMapIncremental.Between(first, second));
        await ExpectAsync(6u);
        Assert.Equal(2, refused);
    }

    [Fact]
    public async Task An_incremental_that_does_not_fit_leads_to_a_full_map()
    {
        await using FakeMonitor monitor = Monitor();
        await using MonitorSession session = Session(monitor);
        OsdMap first = Map(5), stranger = Next(Map(5) with { Flags = OsdMapFlags.Pause });
        session.Subscribe(null, this);
        await monitor.Subscriptions.Reader.ReadAsync().AsTask().WaitAsync(Patience);
        monitor.Send(first, OsdMapIncremental.Between(Map(5) with { Flags = OsdMapFlags.Pause }, stranger with { MaxPoolId = 9 }));
        await ExpectAsync(5u);
        Assert.Equal(0u, await monitor.Subscriptions.Reader.ReadAsync().AsTask().WaitAsync(Patience));
        monitor.Send(stranger);
        await ExpectAsync(6u);
    }

    [Fact]
    public async Task Monitors_that_lost_their_past_are_not_obeyed_and_the_right_ones_are_when_they_are_back()
    {
        await using FakeMonitor monitor = Monitor();
        await using MonitorSession session = Session(monitor);
        OsdMap first = Map(5), second = Named(first), third = Named(second);
        OsdMap other = (first with { Flags = OsdMapFlags.Pause }).Succeeding(first);
        session.Subscribe(null, this);
        monitor.Send(second);
        await ExpectAsync(6u);
        Assert.Equal(0u, await monitor.Subscriptions.Reader.ReadAsync().AsTask().WaitAsync(Patience));

        monitor.Send(null, OsdMapIncremental.Between(other, Named(other)));
        // It asks again, for what follows its own map.
        Assert.Equal(6u, await monitor.Subscriptions.Reader.ReadAsync().AsTask().WaitAsync(Patience));
        monitor.Send(Named(Named(other)), past: other.Point);
        Assert.Equal(6u, await monitor.Subscriptions.Reader.ReadAsync().AsTask().WaitAsync(Patience));

        monitor.Send(null, OsdMapIncremental.Between(second, third));
        Assert.Equal(third, await _maps.Reader.ReadAsync().AsTask().WaitAsync(Patience));
    }

    [Fact]
    public async Task A_command_is_repeated_under_one_id_until_it_is_answered()
    {
        await using FakeMonitor a = Monitor(), b = Monitor();
        await using MonitorSession session = Session(a, b);
        int left = 3;
        a.Answer = b.Answer = () => Interlocked.Decrement(ref left) >= 0
            ? throw new RpcException(new Status(StatusCode.Unavailable, "no leader"))
            : new CommandResult { Status = CommandStatus.Ok, Message = "done" };
        CommandResult result = await session.SubmitAsync(new Command { OsdIn = new OsdIn() }, CancellationToken.None).WaitAsync(Patience);
        Assert.Equal("done", result.Message);
        Assert.InRange(a.Commands.Count + b.Commands.Count, 4, 5); // If the fourth call is slow, the other monitor is asked too.
        Assert.Single(a.Commands.Concat(b.Commands).Distinct());
        Assert.Equal(EntityName.Client("admin"), a.Commands.Concat(b.Commands).First().From);
    }

    [Fact]
    public async Task A_command_that_is_submitted_twice_is_two()
    {
        await using FakeMonitor monitor = Monitor();
        await using MonitorSession session = Session(monitor);
        Command command = new() { OsdIn = new OsdIn() };
        await session.SubmitAsync(command, CancellationToken.None).WaitAsync(Patience);
        await session.SubmitAsync(command, CancellationToken.None).WaitAsync(Patience);
        Assert.Equal(2, monitor.Commands.Distinct().Count());
    }

    [Theory]
    [InlineData(1)]
    [InlineData(2)]
    public async Task When_one_does_not_answer_another_is_asked_too_and_the_first_answer_counts(int answering)
    {
        await using FakeMonitor a = Monitor(), b = Monitor();
        await using MonitorSession session = Session(a, b);
        int asked = 0;
        TaskCompletionSource both = new(TaskCreationOptions.RunContinuationsAsynchronously);
        a.Hold = b.Hold = async hungUp =>
        {
            int number = Interlocked.Increment(ref asked);
            if (number == 2)
            {
                both.SetResult();
            }

            // The other never answers: it waits until the caller hangs up.
            await (number == answering ? both.Task : new TaskCompletionSource().Task.WaitAsync(hungUp));
        };

        CommandResult result = await session.SubmitAsync(new Command { OsdIn = new OsdIn() }, CancellationToken.None).WaitAsync(Patience);

        Assert.Equal("done", result.Message);
        Assert.Equal((1, 1), (a.Commands.Count, b.Commands.Count));
        Assert.Single(a.Commands.Concat(b.Commands).Distinct());
    }

    [Fact]
    public async Task A_subscription_moves_on_from_a_monitor_that_says_nothing()
    {
        await using FakeMonitor a = Monitor(), b = Monitor();
        await using MonitorSession session = Session(a, b);
        int asked = 0;
        a.Hold = b.Hold = hungUp => Interlocked.Increment(ref asked) == 1 ? new TaskCompletionSource().Task.WaitAsync(hungUp)
            : Task.CompletedTask;
        a.Map = b.Map = Map(5);
        session.Subscribe(null, this);
        await ExpectAsync(5u);
    }

    [Fact]
    public async Task Without_any_monitor_a_call_ends_with_a_sentence()
    {
        FakeMonitor gone = Monitor();
        await gone.DisposeAsync();
        await using MonitorSession session = Session(TimeSpan.FromSeconds(3), gone);
        MonitorException e = await Assert.ThrowsAsync<MonitorException>(
            () => session.SubmitAsync(new Command(), CancellationToken.None).WaitAsync(Patience));
        Assert.Equal(StatusCode.Unavailable, e.Status);
        ErrorAssert.Is(ErrorCode.MonitorUnreachable, e, "3", $"{gone.Address}");
    }

    [Fact]
    public async Task A_refusal_is_not_repeated()
    {
        await using FakeMonitor monitor = Monitor();
        await using MonitorSession session = Session(monitor);
        monitor.Answer = () => throw new RpcException(new Status(StatusCode.PermissionDenied, "client.admin may not"));
        MonitorException e = await Assert.ThrowsAsync<MonitorException>(
            () => session.SubmitAsync(new Command(), CancellationToken.None).WaitAsync(Patience));
        Assert.Equal((StatusCode.PermissionDenied, "client.admin may not"), (e.Status, e.Message));
        Assert.Single(monitor.Commands);
    }

    [Fact]
    public async Task An_OSD_at_a_monitors_address_is_not_taken_for_one()
    {
        await using FakeMonitor impostor = new(_cluster.Identity(EntityName.Osd(1)));
        await using MonitorSession session = Session(TimeSpan.FromSeconds(3), impostor);
        await Assert.ThrowsAsync<MonitorException>(() => session.SubmitAsync(new Command(), CancellationToken.None).WaitAsync(Patience));
        Assert.Empty(impostor.Commands);
    }

    /// <summary>Where the first answer took a while, both were asked: one of them has been hung up on.</summary>
    private static async Task<(FakeMonitor Followed, FakeMonitor Other)> FollowedAsync(FakeMonitor a, FakeMonitor b)
    {
        bool isA = a.Subscriptions.Reader.TryRead(out _);
        if (isA && b.Subscriptions.Reader.TryRead(out _))
        {
            Task leftA = a.Left.Reader.ReadAsync().AsTask(), leftB = b.Left.Reader.ReadAsync().AsTask();
            isA = await Task.WhenAny(leftA, leftB).WaitAsync(Patience) == leftB;
        }

        return isA ? (a, b) : (b, a);
    }

    private FakeMonitor Monitor() => new(_cluster.Identity(EntityName.Monitor("a")));

    private MonitorSession Session(params FakeMonitor[] monitors) => Session(Patience, monitors);

    private MonitorSession Session(TimeSpan limit, params FakeMonitor[] monitors) => new(
        [.. monitors.Select(m => m.Address)], _cluster.Identity(EntityName.Client("admin")), _cluster.Fsid, limit, NullLogger.Instance);

    private OsdMap Map(uint epoch) => new() { Fsid = _cluster.Fsid, Epoch = new Epoch(epoch), Crush = CrushMap.CreateDefault() };

    private static OsdMap Named(OsdMap map) => map.Succeeding(map);

    private static OsdMap Next(OsdMap map) => map with { Epoch = map.Epoch.Next, MaxPoolId = map.MaxPoolId + 1 };

    private async Task ExpectAsync(params uint[] epochs)
    {
        foreach (uint epoch in epochs)
        {
            Assert.Equal(epoch, (await _maps.Reader.ReadAsync().AsTask().WaitAsync(Patience)).Epoch.Value);
        }
    }
}
