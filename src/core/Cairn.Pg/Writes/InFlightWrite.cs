using Cairn.Maps;
using Cairn.Objects.Operations;
using Cairn.Pg.Gates;
using Cairn.Pg.Log;
using Cairn.Pg.Messages;

namespace Cairn.Pg.Writes;

/// <summary>A write that is not yet durable on every replica.</summary>
/// <param name="message">What most copies got.</param>
/// <param name="others">Who got another share of it, and which.</param>
internal sealed class InFlightWrite(RepOp message, List<(OsdId Copy, RepOp Share)>? others, long submittedAtMs)
{
    public LogEntry Entry { get; } = message.Entry;

    /// <summary>When the write was submitted, on our monotonic clock.</summary>
    public long SubmittedAtMs { get; } = submittedAtMs;

    /// <summary>
    /// Who is answered once it is committed: the client that asked, those that asked again, and those who saw its effect.
    /// </summary>
    public List<(long ConnectionToken, OsdOpReply Reply)> Replies { get; } = new(1);

    /// <summary>The client operations, kept so that they can be requeued if the interval ends first.</summary>
    public List<WaitingOp> Ops { get; } = new(1);

    /// <summary>Runs when the write is committed. Only internal writes use it.</summary>
    public Action? Then { get; set; }

    /// <summary>The message that a copy was sent, for resending.</summary>
    public RepOp ShareOf(OsdId copy)
    {
        foreach ((OsdId other, RepOp share) in others ?? [])
        {
            if (other == copy)
            {
                return share;
            }
        }

        return message;
    }
}
