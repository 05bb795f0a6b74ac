using Cairn.Maps;
using Cairn.Objects.Operations;
using Cairn.Pg.Hosting;
using Cairn.Pg.Messages;

namespace Cairn.Simulation.Cluster;

/// <summary>An external input that has reached a shard.</summary>
public abstract record SimArrival : IPendingItem
{
    public int Bytes => 0;

    /// <summary>Simulated clients and OSDs resend everything.</summary>
    public bool IsRetransmitted => true;
}

public sealed record MessageArrival(OsdId From, PgMessage Message) : SimArrival;

public sealed record OpArrival(OsdOp Op, SimClient Client, long ArrivedMs) : SimArrival;
