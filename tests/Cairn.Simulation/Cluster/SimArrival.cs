using Cairn.Maps;
using Cairn.Objects.Operations;
using Cairn.Pg.Hosting;
using Cairn.Pg.Messages;

namespace Cairn.Simulation.Cluster;

/// <summary>An external input that has reached a shard.</summary>
public abstract record SimArrival : IPendingItem
{
    public int Bytes => 0;

    /// <summary>
    /// OSDs resend their messages. A client resends only after a map change, a rejection or a lost connection.
    /// </summary>
    public bool IsRetransmitted => this is MessageArrival;
}

public sealed record MessageArrival(OsdId From, PgMessage Message) : SimArrival;

public sealed record OpArrival(OsdOp Op, IClientLink Connection) : SimArrival;
