using Cairn.Maps;
using Cairn.Objects;
using Cairn.Objects.Operations;
using Cairn.Pg.Buffers;
using Cairn.Pg.Locking;
using Cairn.Pg.Log;
using Cairn.Pg.Messages;

namespace Cairn.Pg.Writes;

/// <summary>A write that is not yet durable on every replica.</summary>
/// <param name="message">The message that most replicas were sent.</param>
/// <param name="others">The replicas that were sent a different message, and that message.</param>
[Borrows(Until.RequestEnds)]
internal sealed class InFlightWrite(RepOp message, List<InFlightWrite.PeerRepOp>? others)
{
    public LogEntry Entry { get; } = message.Entry;

    /// <summary>By how much the write changes the PG's object count.</summary>
    public long ObjectDelta { get; set; }

    public long ByteDelta { get; set; }

    /// <summary>
    /// The replies to send once the write is committed: to the original request, to its resends, and to operations that
    /// observed its effect.
    /// </summary>
    public List<PendingReply> Replies { get; } = new(1);

    /// <summary>The client operations, kept so that they can be requeued if the interval ends first.</summary>
    public List<WaitingOp> Ops { get; } = new(1);

    /// <summary>Runs when the write is committed. Only internal writes use it.</summary>
    public Action? OnCommitted { get; set; }

    /// <summary>Whether a version is that of this write's entry, or of one that was merged into it.</summary>
    public bool HasVersion(Eversion version) => version > message.Previous && version <= Entry.Version;

    /// <summary>Holds a client operation and its reply until the write is committed.</summary>
    public void ReplyOnCommit(WaitingOp op, OsdOpReply reply)
    {
        Replies.Add(new PendingReply(op.ConnectionToken, reply));
        Ops.Add(op);
    }

    /// <summary>Returns the message that a replica was sent, for resending.</summary>
    public RepOp GetRepOpForPeer(PeerId peer)
    {
        foreach (PeerRepOp other in others ?? [])
        {
            if (other.Recipient == peer)
            {
                return other.Message;
            }
        }

        return message;
    }

    /// <summary>A reply that is sent when the write is committed.</summary>
    public readonly record struct PendingReply(long ConnectionToken, OsdOpReply Reply);

    /// <summary>The message that one replica was sent in place of the common one.</summary>
    public readonly record struct PeerRepOp(PeerId Recipient, RepOp Message);
}
