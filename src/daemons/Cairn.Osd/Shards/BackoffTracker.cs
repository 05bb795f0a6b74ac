using Cairn.Objects;
using Cairn.Objects.Operations;

namespace Cairn.Osd.Shards;

/// <summary>Instructs a client to hold back its requests for a PG or a single object.</summary>
/// <param name="Number">A number that increases with each backoff sent to the client for this PG.</param>
/// <param name="IsPerObject">
/// Whether the backoff applies only to the rejected request's object rather than the entire PG.
/// </param>
internal readonly record struct BackoffNotice(uint Number, bool IsPerObject);

/// <summary>
/// Tracks the backoffs sent to one client for one PG. Requests that the client sent before it received the latest
/// backoff carry a lower number. They are also rejected, each with its own backoff, because they would otherwise
/// overtake requests that were rejected earlier.
/// </summary>
/// <remarks>Source: Ceph documentation, "Backoff".</remarks>
internal sealed class BackoffTracker
{
    /// <summary>The number of the outstanding backoff of each object that has one.</summary>
    private readonly Dictionary<ObjectId, uint> _objectBackoffs = [];

    /// <summary>The number of the outstanding backoff for the entire PG, or 0 for none.</summary>
    private uint _pgBackoff;

    /// <summary>The number of the latest backoff of either kind.</summary>
    private uint _newest;

    /// <summary>
    /// Checks a request against its client's backoffs, which are notices to hold requests and resend them later. If the
    /// request was sent before the client received a backoff for its PG or object, it gets a new one. Otherwise it
    /// clears that backoff.
    /// </summary>
    /// <returns>The backoff that rejects the request, or null if the request is admitted.</returns>
    public BackoffNotice? CheckRequest(OsdOp op)
    {
        // Backoffs are numbered, and a request carries the number of the latest one that its client has received.
        bool predatesPgBackoff = op.Backoff < _pgBackoff;
        if (predatesPgBackoff)
        {
            return Issue(op, isPerObject: false);
        }

        // The client has received any backoff for the entire PG, so only one for its object can still apply.
        _pgBackoff = 0;
        if (op.Object is null || !_objectBackoffs.TryGetValue(op.Object, out uint objectBackoff))
        {
            return null;
        }

        bool predatesObjectBackoff = op.Backoff < objectBackoff;
        if (predatesObjectBackoff)
        {
            return Issue(op, isPerObject: true);
        }

        _objectBackoffs.Remove(op.Object);
        return null;
    }

    /// <summary>Issues a backoff for a rejected request.</summary>
    public BackoffNotice Issue(OsdOp refused, bool isPerObject)
    {
        _newest = Math.Max(_newest, refused.Backoff) + 1;
        if (isPerObject)
        {
            _objectBackoffs[refused.Object!] = _newest;
        }
        else
        {
            _pgBackoff = _newest;
        }

        return new BackoffNotice(_newest, isPerObject);
    }
}
