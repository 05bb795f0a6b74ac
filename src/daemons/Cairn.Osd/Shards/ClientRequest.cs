using System.Diagnostics;
using Cairn.Messaging.DataPlane;
using Cairn.Objects.Operations;
using Cairn.Pg.Hosting;
using ListOpsReply = Cairn.Hosting.Wire.ListOpsReply;

namespace Cairn.Osd.Shards;

/// <summary>A client's operation from its arrival to its answer.</summary>
internal sealed class ClientRequest(OsdOp op, IFrameSink connection, PooledBuffer payload, long arrivedUs) : IArrival
{
    public OsdOp Op { get; } = op;

    public IFrameSink Connection { get; } = connection;

    /// <summary>The shard owns this buffer, and disposes it when the answer is on its way.</summary>
    public PooledBuffer Payload { get; } = payload;

    public long ArrivedUs { get; } = arrivedUs;

    public long ArrivedMs => ArrivedUs / 1000;

    /// <summary>When the PG took the request. Until then it waited for its shard, for its turn at the disk, or for a map.</summary>
    public long TakenUs { get; set; }

    /// <summary>The request's span at this OSD, if it is traced.</summary>
    public Activity? Span { get; set; }

    public LentBuffer? Buffer { get; set; }

    /// <summary>The request as <c>cairn osd ops</c> lists it.</summary>
    public ListOpsReply.Types.Op Describe(string state, long nowMs) => new()
    {
        Request = Op.Id.ToString(),
        Client = Connection.Peer.ToString(),
        Pg = Op.Pg.ToString(),
        Object = Op.Object?.ToString() ?? "",
        Steps = string.Join(", ", Op.Steps.Select(static s => s.Kind)),
        State = state,
        AgeMs = (ulong)Math.Max(0, nowMs - ArrivedMs),
    };

    int IArrival.Bytes => Payload.Length;

    /// <summary>
    /// A client waits for this one answer, and does not send the request again. The budget for requests bounds how many there are.
    /// </summary>
    bool IArrival.IsSentAgain => false;
}
