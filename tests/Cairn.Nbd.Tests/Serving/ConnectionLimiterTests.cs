using System.Net;
using Cairn.Nbd.Serving;
using Microsoft.Extensions.Logging;
using Microsoft.Extensions.Time.Testing;

namespace Cairn.Nbd.Tests.Serving;

public sealed class ConnectionLimiterTests
{
    private readonly FakeTimeProvider _time = new();
    private readonly CountingLogger _logger = new();
    private readonly ConnectionLimiter _limiter;
    private int _maxHandshakes = 4;

    public ConnectionLimiterTests() =>
        _limiter = new(maxConnections: static () => 8, () => _maxHandshakes, _time, _logger);

    [Fact]
    public void A_limit_that_is_lowered_at_run_time_applies_to_the_next_handshake()
    {
        using ConnectionLimiter.Ticket first = Begin("10.0.0.2");
        _maxHandshakes = 1;
        using ConnectionLimiter.Ticket second = Begin("10.0.0.2");
        Assert.True(first.HandshakeCanceled.IsCancellationRequested);
    }

    [Fact]
    public void A_flood_of_handshakes_displaces_only_itself_and_does_not_flood_the_log()
    {
        using ConnectionLimiter.Ticket rightful = Begin("10.0.0.1");
        ConnectionLimiter.Ticket[] flood = [.. Enumerable.Range(0, 1000).Select(_ => Begin("10.0.0.2"))];
        Assert.False(rightful.HandshakeCanceled.IsCancellationRequested);
        Assert.Equal(flood[^3..], flood.Where(static t => !t.HandshakeCanceled.IsCancellationRequested));
        Assert.InRange(_logger.Lines, 1, 60);
    }

    [Fact]
    public async Task A_connection_beyond_the_share_of_its_client_waits_for_as_long_as_it_takes()
    {
        ConnectionLimiter.Ticket[] established = [.. Enumerable.Range(0, 4).Select(_ => Establish("uid 1"))];
        using ConnectionLimiter.Ticket next = Begin("uid 1");
        Task<ClientUsage> waiting = next.AdmitAsync();
        using ConnectionLimiter.Ticket other = Establish("uid 2");
        _time.Advance(TimeSpan.FromDays(1));
        Assert.False(waiting.IsCompleted);
        Assert.DoesNotContain(established, static t => t.HandshakeCanceled.IsCancellationRequested);

        established[0].Dispose();
        Assert.Equal(4, (await waiting.WaitAsync(Hang.Limit)).Connections);
    }

    [Fact]
    public void The_total_is_limited_regardless_of_the_number_of_clients() =>
        Assert.Equal(8, Enumerable.Range(0, 100).Count(i => Begin($"uid {i}").AdmitAsync().IsCompletedSuccessfully));

    [Fact]
    public void Authenticating_extends_the_time_for_a_handshake_but_not_indefinitely()
    {
        using ConnectionLimiter.Ticket ticket = Begin("10.0.0.1");
        ticket.SetAuthenticated("client.host1");
        _time.Advance(ConnectionLimiter.AuthenticationTimeout);
        Assert.False(ticket.HandshakeCanceled.IsCancellationRequested);
        _time.Advance(ConnectionLimiter.HandshakeTimeout);
        Assert.True(ticket.HandshakeCanceled.IsCancellationRequested);
    }

    [Theory]
    [InlineData("10.0.0.1", "10.0.0.1")]
    [InlineData("::ffff:10.0.0.1", "10.0.0.1")]
    [InlineData("2001:db8:0:1:2:3:4:5", "2001:db8:0:1::/64")]
    public void A_host_counts_as_one_client(string address, string name) =>
        Assert.Equal(name, PeerName.Of(IPAddress.Parse(address)));

    private ConnectionLimiter.Ticket Begin(string peer) => _limiter.BeginHandshake(peer, CancellationToken.None);

    private ConnectionLimiter.Ticket Establish(string client)
    {
        ConnectionLimiter.Ticket ticket = Begin(client);
        Assert.True(ticket.AdmitAsync().IsCompletedSuccessfully);
        return ticket;
    }

    private sealed class CountingLogger : ILogger
    {
        public int Lines { get; private set; }

        public IDisposable? BeginScope<TState>(TState state)
            where TState : notnull => null;

        public bool IsEnabled(LogLevel logLevel) => true;

        public void Log<TState>(
            LogLevel logLevel,
            EventId eventId,
            TState state,
            Exception? exception,
            Func<TState, Exception?, string> formatter
        ) => Lines++;
    }
}
