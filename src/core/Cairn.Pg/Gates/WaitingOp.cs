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

    /// <summary>As the log knows it.</summary>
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

    /// <summary>When it was first sent, by our monotonic clock, if it may have been applied since though the log does not say so.</summary>
    public long? InDoubtSinceMs { get; set; }

    /// <summary>Of a listing: the newest change when it came.</summary>
    public Eversion? Follows { get; set; }

    /// <summary>What the log said of it when it came, or the interval began: it is done.</summary>
    public DupEntry? Done { get; set; }
}
