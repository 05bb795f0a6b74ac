using System.Net;
using Cairn.Daemons;
using Cairn.Web.Hosting;
using Microsoft.AspNetCore.Connections;

namespace Cairn.Web.Tests;

public sealed class AddressLimiterTests
{
    private readonly StoppedClock _clock = new();
    private AddressLimiter _limiter = null!;

    [Fact]
    public async Task An_address_has_at_most_256_busy_connections_and_does_not_affect_others()
    {
        _limiter = new(maxConnections: 2048, WebCommandLine.MaxConnectionsPerAddress, proxies: [], _clock);
        Client[] clients = Connect(300, "192.0.2.1", isBusy: true);
        Assert.Equal(256, clients.Count(static client => client.IsServed));
        Assert.True(Connect("192.0.2.2").IsServed);

        clients[0].Abort();
        await clients[0].Served;
        Assert.True(Connect("192.0.2.1").IsServed);
        Assert.Equal(44, _limiter.Counts.Refused);
    }

    [Theory]
    [InlineData("192.0.2.1", "::ffff:192.0.2.1", true)]
    [InlineData("2001:db8::1", "2001:db8::ffff:0:0:2", true)]
    [InlineData("2001:db8::1", "2001:db8:0:1::1", false)]
    [InlineData("10.0.0.1", "::ffff:10.0.0.1", false)]
    public void A_connection_replaces_an_idle_one_of_its_address_unless_that_is_a_proxy(
        string first,
        string second,
        bool isReplaced
    )
    {
        _limiter = new(maxConnections: 10, maxPerAddress: 2, [IPNetwork.Parse("10.0.0.0/8")], _clock);
        Client busy = Connect(first, isBusy: true);
        Client idle = Connect(first);

        Assert.True(Connect(second).IsServed);
        Assert.Equal(isReplaced, idle.IsAborted);
        Assert.False(busy.IsAborted);
    }

    [Theory]
    [InlineData(false)]
    [InlineData(true)]
    public void At_the_total_limit_the_address_with_the_most_connections_loses_one(bool isBusy)
    {
        _limiter = new(maxConnections: 10, maxPerAddress: 8, proxies: [], _clock);
        Client[] few = Connect(3, "192.0.2.1", isBusy);
        Client[] many = Connect(7, "192.0.2.2", isBusy);

        Assert.True(Connect("192.0.2.3").IsServed);
        Assert.DoesNotContain(few, static client => client.IsAborted);
        Assert.Single(many, static client => client.IsAborted);
    }

    [Fact]
    public void A_lack_of_memory_closes_neither_busy_connections_nor_the_few_that_a_client_has_just_used()
    {
        _limiter = new(maxConnections: 2048, maxPerAddress: 512, proxies: [], _clock);
        Client[] spared = [.. Connect(8, "192.0.2.1", isBusy: false), .. Connect(8, "192.0.2.2", isBusy: true)];
        Client[] hoarded = Connect(100, "192.0.2.2", isBusy: false);

        _limiter.EvictIdle(count: 1000);

        Assert.All(hoarded, static client => Assert.True(client.IsAborted));
        Assert.DoesNotContain(spared, static client => client.IsAborted);

        // The last resort spares only the busy ones.
        _limiter.EvictOldestIdle(count: 1000);
        Assert.Equal(spared[..8], spared.Where(static client => client.IsAborted));
    }

    [Fact]
    public void A_connection_that_sends_no_request_is_closed()
    {
        _limiter = new(maxConnections: 10, maxPerAddress: 8, proxies: [], _clock);
        Client silent = Connect("192.0.2.1");
        Client active = Connect("192.0.2.1", isBusy: true);

        _clock.FireTimers();

        Assert.True(silent.IsAborted);
        Assert.False(active.IsAborted);
    }

    [Theory]
    [InlineData(false, 300)]
    [InlineData(true, 400)]
    public void Handshakes_are_delayed_only_if_they_lead_to_no_request(bool isBusy, int servedAtOnce)
    {
        _limiter = new(maxConnections: 2048, maxPerAddress: 512, proxies: [], _clock);

        Assert.Equal(servedAtOnce, Connect(400, "192.0.2.1", isBusy).Count(static client => client.IsServed));
        Assert.True(Connect("192.0.2.2").IsServed);
    }

    private Client[] Connect(int count, string address, bool isBusy) =>
        [.. Enumerable.Range(0, count).Select(_ => Connect(address, isBusy))];

    private Client Connect(string address, bool isBusy = false)
    {
        Client client = new() { RemoteEndPoint = new IPEndPoint(IPAddress.Parse(address), 1234) };
        client.Served = _limiter.ServeAsync(client, isTls: true, _ => client.ServeAsync(isBusy));
        return client;
    }

    private sealed class Client : DefaultConnectionContext
    {
        private readonly TaskCompletionSource _aborted = new(TaskCreationOptions.RunContinuationsAsynchronously);

        public Task Served { get; set; } = Task.CompletedTask;

        public bool IsServed { get; private set; }

        public bool IsAborted => _aborted.Task.IsCompleted;

        public Task ServeAsync(bool isBusy)
        {
            IsServed = true;
            if (isBusy)
            {
                LimitedConnection connection = Features.Get<LimitedConnection>()!;
                connection.OnRequestReceived();
                connection.BeginServing();
            }

            return _aborted.Task;
        }

        public override void Abort(ConnectionAbortedException abortReason) => _aborted.TrySetResult();
    }

    /// <summary>A clock that stands still, and whose timers fire only on request.</summary>
    private sealed class StoppedClock : TimeProvider
    {
        private readonly List<Action> _timers = [];

        public override long GetTimestamp() => 0;

        public override ITimer CreateTimer(TimerCallback callback, object? state, TimeSpan dueTime, TimeSpan period)
        {
            _timers.Add(() => callback(state));
            return base.CreateTimer(callback, state, Timeout.InfiniteTimeSpan, Timeout.InfiniteTimeSpan);
        }

        public void FireTimers() => _timers.ForEach(static fire => fire());
    }
}
