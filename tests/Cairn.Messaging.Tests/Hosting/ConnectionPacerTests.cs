using Cairn.Common;
using Cairn.Hosting.Listening;
using Cairn.Messaging.DataPlane;
using Cairn.Security;
using Microsoft.Extensions.Time.Testing;

namespace Cairn.Messaging.Tests.Hosting;

public sealed class ConnectionPacerTests
{
    private const string Host = "10.0.0.1";

    private static readonly Credential Greedy = default(Credential) with { Name = EntityName.Client("greedy") };
    private static readonly Credential Other = Greedy with { Name = EntityName.Client("other") };

    private readonly FakeTimeProvider _clock = new();
    private readonly ConnectionPacer _pacer;

    public ConnectionPacerTests() => _pacer = new ConnectionPacer(new RejectionLog(_clock), _clock);

    [Fact]
    public void Only_the_key_and_the_host_that_have_used_up_their_burst_wait()
    {
        for (int i = 0; i < ConnectionPacer.BurstConnections; i++)
        {
            Assert.True(Connect(Greedy, Host).IsCompleted);
        }

        Assert.False(Connect(Greedy, Host).IsCompleted);
        Assert.True(Connect(Other, Host).IsCompleted);
        Assert.True(Connect(Greedy, "10.0.0.2").IsCompleted);
    }

    [Fact]
    public async Task A_flood_delays_no_connection_by_more_than_the_limit()
    {
        Task<bool>[] flood = [.. Enumerable.Range(0, 1000).Select(_ => Connect(Greedy, Host))];

        _clock.Advance(TimeSpan.FromMilliseconds(ConnectionPacer.MaxDelayMs));

        Assert.True(await flood[^1].WaitAsync(Hang.Limit));
    }

    [Fact]
    public void A_script_that_closes_each_connection_can_open_40_per_second()
    {
        for (int i = 0; i < 1000; i++)
        {
            Assert.True(Connect(Greedy, Host).IsCompleted);
            _pacer.Refund(Greedy, Host);
            _clock.Advance(TimeSpan.FromMilliseconds(25));
        }
    }

    private Task<bool> Connect(Credential key, string host) =>
        _pacer.WaitForTurnAsync(key, host, CancellationToken.None);
}
