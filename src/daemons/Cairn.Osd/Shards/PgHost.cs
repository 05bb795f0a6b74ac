using System.Runtime.CompilerServices;
using Cairn.Messaging.DataPlane;
using Cairn.Objects.Operations;
using Cairn.Pg;
using Cairn.Pg.Hosting;

namespace Cairn.Osd.Shards;

/// <summary>A PG in its shard, with the shard's state for it.</summary>
internal sealed class PgHost(PlacementGroup group) : HostedPg(group)
{
    /// <summary>
    /// An expensive request that has been in the PG for this long is stuck, and no longer causes work.
    /// </summary>
    private const long MaxExpensiveRequestUs = 5_000_000;

    /// <summary>The expensive requests that the PG could not finish at once, oldest first.</summary>
    private readonly List<ClientRequest> _expensiveRequests = [];

    /// <summary>The backoffs of each client connection, or null until the first backoff is issued.</summary>
    private ConditionalWeakTable<IFrameSink, BackoffTracker>? _backoffs;

    /// <summary>The token of the last transaction that was submitted to the store.</summary>
    public ulong LastToken { get; set; }

    /// <summary>The earliest time at which the PG has asked to be ticked, or <see cref="long.MaxValue"/>.</summary>
    public long WakeAtMs { get; set; } = long.MaxValue;

    /// <summary>Whether the PG was blocking clients at the last check, a second ago.</summary>
    public bool WasBlockingClients { get; set; }

    public bool MayHaveExpensiveRequest => _expensiveRequests.Count > 0;

    /// <summary>
    /// Records an expensive request that waits in the PG, and so will be executed during a later input.
    /// </summary>
    public void AddExpensiveRequest(ClientRequest request) => _expensiveRequests.Add(request);

    /// <summary>Returns the oldest expensive request that is still in the PG, or null.</summary>
    public ClientRequest? FindExpensiveRequest(long nowUs)
    {
        _expensiveRequests.RemoveAll(request =>
            request.IsReleased || nowUs - request.StartedUs > MaxExpensiveRequestUs
        );
        return _expensiveRequests.FirstOrDefault();
    }

    /// <summary>
    /// Decides whether the client must back off, which means holding the request and resending it later. That applies
    /// to a request that would block while half of one of the OSD's budgets is in use, so that blocked requests
    /// cannot take it all.
    /// </summary>
    /// <returns>The backoff, or null if the request is admitted.</returns>
    public BackoffNotice? MaybeIssueBackoff(ClientRequest request, bool isMemoryShort)
    {
        // A request must not overtake those of its client that were rejected earlier, so it gets a backoff too.
        OsdOp op = request.Op;
        BackoffNotice? earlierBackoff = CheckEarlierBackoffs(request);
        if (earlierBackoff is not null)
        {
            return earlierBackoff;
        }

        // A client that supports backoff always sends a nonzero backoff number, even before its first backoff.
        bool supportsBackoff = op.Backoff != 0;
        if (!supportsBackoff || !isMemoryShort)
        {
            return null;
        }

        if (Group.IsBlockingClients)
        {
            return GetBackoffTracker(request).Issue(op, isPerObject: false);
        }

        // Group is the PG. An object is unfound if no known OSD has its newest version, so only its requests block.
        if (Group.IsUnfound(op.Object))
        {
            return GetBackoffTracker(request).Issue(op, isPerObject: true);
        }

        return null;
    }

    /// <summary>Issues a backoff for a request that was admitted and that the PG now rejects.</summary>
    public uint IssueBackoff(ClientRequest request) =>
        GetBackoffTracker(request).Issue(request.Op, isPerObject: false).Number;

    /// <summary>Keeps a request from overtaking the requests of its client that were rejected earlier.</summary>
    /// <returns>The backoff that rejects the request too, or null if none applies.</returns>
    private BackoffNotice? CheckEarlierBackoffs(ClientRequest request)
    {
        if (_backoffs is null || !_backoffs.TryGetValue(request.Connection, out BackoffTracker? tracker))
        {
            return null;
        }

        return tracker.CheckRequest(request.Op);
    }

    private BackoffTracker GetBackoffTracker(ClientRequest request)
    {
        _backoffs ??= [];
        return _backoffs.GetValue(request.Connection, static _ => new BackoffTracker());
    }
}
