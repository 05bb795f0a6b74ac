using Cairn.Maps;
using Cairn.Objects.Operations;
using Cairn.Pg.Gates;
using Cairn.Pg.Log;
using Cairn.Pg.Messages;

namespace Cairn.Pg.Writes;

/// <summary>A write that not every replica has durably yet.</summary>
/// <param name="message">What most copies got.</param>
/// <param name="others">Who got another share of it, and which.</param>
internal sealed class InFlightWrite(RepOp message, List<(OsdId Copy, RepOp Share)>? others, long submittedAtMs)
{
    public LogEntry Entry { get; } = message.Entry;

    /// <summary>By our monotonic clock.</summary>
    public long SubmittedAtMs { get; } = submittedAtMs;

    /// <summary>
    /// Who is answered once it is committed: the client that asked, those that asked again, and those who saw its effect.
    /// </summary>
    public List<(long ConnectionToken, OsdOpReply Reply)> Replies { get; } = new(1);

    /// <summary>Kept in case the interval ends first.</summary>
    public List<WaitingOp> Ops { get; } = new(1);

    /// <summary>Done when committed, for writes no client asked for.</summary>
    public Action? Then { get; set; }

    /// <summary>What the copy was sent, to send it again.</summary>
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
