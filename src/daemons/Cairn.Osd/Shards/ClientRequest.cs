using System.Diagnostics;
using Cairn.Messaging.DataPlane;
using Cairn.Objects;
using Cairn.Objects.Operations;
using Cairn.Osd.Scheduling;
using Cairn.Pg.Clients;
using Cairn.Pg.Hosting;
using ListOpsReply = Cairn.Hosting.Wire.ListOpsReply;

namespace Cairn.Osd.Shards;

/// <summary>A client operation, from its arrival to its reply.</summary>
internal sealed class ClientRequest(OsdOp op, IFrameSink connection, PooledBuffer payload, long arrivedUs)
    : IPendingItem
{
    /// <summary>A step that changes data costs the store at least as much as writing this many bytes.</summary>
    private const int BlockBytes = 4 << 10;

    public OsdOp Op { get; } = op;

    public IFrameSink Connection { get; } = connection;

    /// <summary>The request's payload. The shard owns it, and disposes it when the reply is sent.</summary>
    public PooledBuffer Payload { get; } = payload;

    public long ArrivedUs { get; } = arrivedUs;

    public long ArrivedMs => ArrivedUs / 1000;

    /// <summary>
    /// The time at which the PG started the request. Until then, it was waiting for its shard, the disk scheduler or a
    /// map.
    /// </summary>
    public long StartedUs { get; set; }

    /// <summary>The request's span at this OSD, if it is traced.</summary>
    public Activity? Span { get; set; }

    /// <summary>
    /// The owner of the payload once the PG has started the request, or null if the payload is empty.
    /// </summary>
    public RefCountedBuffer? Buffer { get; set; }

    /// <summary>The buffers that the PG has allocated for this request.</summary>
    public List<RefCountedBuffer?>? Allocated { get; set; }

    /// <summary>The memory that the operation was expected to need when it reached its shard.</summary>
    public OpMemory Memory { get; set; }

    /// <summary>The data that the request brings, reads or generates, by which its work is measured.</summary>
    public long DataBytes => Payload.Length + Memory.DataBytes;

    /// <summary>The request's part of <see cref="ShardServices.ReplyBudget"/>, or null.</summary>
    public MemoryReservation? Reservation { get; set; }

    /// <summary>The time at which the reservation was made.</summary>
    public long ReservedAtMs { get; set; }

    /// <summary>The request's entry in its client's window, or null if no other client was competing.</summary>
    public ClientWindow.Entry? WindowEntry { get; set; }

    /// <summary>Whether the request has been answered, rejected or parked.</summary>
    public bool IsReleased { get; set; }

    /// <summary>Returns how many bytes the operation writes by repeating a pattern from its payload.</summary>
    public int GetRepeatedBytes()
    {
        // A plain write is the common case, and skips the allocations of the query below.
        if (Op.Steps is [WriteOp])
        {
            return 0;
        }

        // The reply size of a write-same step is the length that it writes.
        long bytes = Op.Steps.OfType<WriteSameOp>().Sum(static step => step.ReplyBytes);
        return (int)Math.Min(bytes, ObjectLimits.MaxWriteSameBytes);
    }

    /// <summary>
    /// Returns the load that the answered request has caused, as a number of bytes. A small payload can cause much load,
    /// if it is repeated or is scattered over many blocks.
    /// </summary>
    public long GetLoadBytes(long replyBytes)
    {
        const StepTraits ChangesData = StepTraits.Writes | StepTraits.UsesData;
        long touchedBytes = 0;
        for (int i = 0; i < Op.Steps.Count; i++)
        {
            if (Op.Steps[i].Traits.HasFlag(ChangesData))
            {
                touchedBytes += BlockBytes;
            }
        }

        long repeatedBytes = touchedBytes > 0 ? GetRepeatedBytes() : 0;
        long writtenBytes = Math.Max(Payload.Length + repeatedBytes, touchedBytes);
        return writtenBytes + replyBytes;
    }

    /// <summary>Describes the request for <c>cairn osd ops</c>.</summary>
    public ListOpsReply.Types.Op Describe(string state, long nowMs) =>
        new()
        {
            Request = Op.Id.ToString(),
            Client = Connection.Peer.ToString(),
            Pg = Op.Pg.ToString(),
            Object = Op.Object?.ToString() ?? "",
            Steps = string.Join(", ", Op.Steps.Select(static s => s.Kind)),
            State = state,
            AgeMs = (ulong)Math.Max(0, nowMs - ArrivedMs),
        };

    int IPendingItem.Bytes => Payload.Length;

    /// <summary>
    /// Always false, because the client waits for the reply and does not resend the request. The request budget bounds
    /// the number of such requests.
    /// </summary>
    bool IPendingItem.IsRetransmitted => false;
}
