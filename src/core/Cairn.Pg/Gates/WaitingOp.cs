using Cairn.Maps.Auth;
using Cairn.Objects;
using Cairn.Objects.Operations;
using Cairn.Pg.Log;

namespace Cairn.Pg.Gates;

/// <summary>A client operation inside the PG, waiting or under way.</summary>
internal sealed class WaitingOp(OsdOp op, long connectionToken, ClientRights by)
{
    private readonly DataRange _range = OpRange.Of(op.Steps);

    public OsdOp Op { get; } = op;

    /// <summary>The request id as the log records it, with the sender.</summary>
    public RequestId Id { get; } = op.Id with { Sender = by.Mark };

    public ClientRights By { get; } = by;

    public long ConnectionToken { get; } = connectionToken;

    public bool IsWrite { get; } = op.IsWrite;

    /// <summary>The part of the object's data that it reads or writes.</summary>
    public DataRange Range => NeedsQuiet ? DataRange.Everything : _range;

    /// <summary>
    /// The copy here could not be read while writes were in flight. Until they are committed no other copy is known to be as new, so it
    /// tries again then, with the whole object to itself.
    /// </summary>
    public bool NeedsQuiet { get; set; }

    /// <summary>
    /// Set if the request may already have been applied although the log does not show it: the time it was first sent, on our monotonic
    /// clock.
    /// </summary>
    public long? InDoubtSinceMs { get; set; }

    /// <summary>For a listing, the head of the log when it arrived.</summary>
    public Eversion? Follows { get; set; }

    /// <summary>The log's record of the request, if it was found to be done on arrival or at the start of the interval.</summary>
    public DupEntry? Done { get; set; }
}
