using Cairn.Common;
using Cairn.Messaging.DataPlane;

namespace Cairn.Messaging.Tests.DataPlane;

public sealed class RejectionLogTests
{
    private static readonly EntityName Greedy = EntityName.Client("greedy");

    private readonly ManualClock _clock = new();
    private readonly RejectionLog _log;

    public RejectionLogTests() => _log = new RejectionLog(_clock);

    [Fact]
    public void A_client_is_named_only_while_it_keeps_exceeding_a_limit()
    {
        Exceed(seconds: 4);
        Assert.Empty(_log.Excesses);

        Exceed(seconds: 1);
        Assert.Equal("client.greedy", Assert.Single(_log.Excesses).Client);

        _clock.Seconds += 8;
        Assert.Empty(_log.Excesses);

        Exceed(seconds: 4);
        Assert.Empty(_log.Excesses);
    }

    [Fact]
    public void Many_other_clients_do_not_displace_a_persistent_one()
    {
        Exceed(seconds: 5);

        for (int i = 0; i < 1000; i++)
        {
            _log.RecordExcess(EntityName.Client($"other{i}"), "seats");
        }

        Assert.Equal("client.greedy", Assert.Single(_log.Excesses).Client);
    }

    private void Exceed(int seconds)
    {
        for (int i = 0; i < seconds; i++)
        {
            _clock.Seconds++;
            _log.RecordExcess(Greedy, "seats");
            _log.RecordExcess(Greedy, "seats");
        }
    }

    private sealed class ManualClock : TimeProvider
    {
        public long Seconds { get; set; }

        public override long TimestampFrequency => 1;

        public override long GetTimestamp() => Seconds;
    }
}
