using Cairn.Maps;
using Cairn.Objects;
using Cairn.Objects.Operations;

namespace Cairn.Pg.Log;

/// <summary>
/// Summarizes, in bounded memory, the requests whose records a PG's log has dropped. A request that is neither in the
/// log nor covered by this summary has never been executed.
/// </summary>
/// <remarks>
/// Each recent client has a floor, which is the highest of its dropped sequence numbers. The horizon stands for the
/// clients whose floors were evicted. A write is executed only after the <see cref="OsdOp.Position"/> that it carries,
/// and the horizon is at or after every execution that an evicted floor covered. A dropped request therefore stays
/// covered forever, however late a copy of it arrives.
/// <para>
/// The summary is stored in the transaction that removes the records, so a crash leaves a request in one or the other.
/// Covering too much is safe, so the summaries of two replicas merge by taking maxima.
/// </para>
/// </remarks>
internal sealed class RequestFloors
{
    /// <summary>The floors, by request ID with the sequence number 0.</summary>
    private readonly Dictionary<RequestId, ClientFloor> _floors = [];

    private Eversion _horizon;

    /// <summary>The number of clients that have a floor.</summary>
    public int Count => _floors.Count;

    public bool IsEmpty => _floors.Count == 0 && _horizon == Eversion.Zero;

    /// <summary>Whether a request with this ID and position may be one of those that were dropped.</summary>
    public bool Covers(RequestId request, Eversion position)
    {
        if (position < _horizon)
        {
            return true;
        }

        return _floors.TryGetValue(GetClient(request), out ClientFloor floor)
            && request.Sequence <= floor.Highest.Sequence;
    }

    /// <summary>Covers a request whose record is being dropped.</summary>
    /// <param name="epoch">
    /// The PG's map epoch. The record's own epoch is that of its interval's start, which may be before the request's
    /// position.
    /// </param>
    public void Add(DupEntry dropped, Epoch epoch)
    {
        if (dropped.Request != default)
        {
            Raise(new ClientFloor(dropped.Request, new Eversion(epoch, dropped.Version.Version)));
        }
    }

    /// <summary>Replaces the oldest floors by the horizon, until at most this many remain.</summary>
    public void EvictTo(int maxCount)
    {
        int excess = _floors.Count - maxCount;
        if (excess <= 0)
        {
            return;
        }

        Eversion[] positions = [.. _floors.Values.Select(static floor => floor.Position)];
        Array.Sort(positions);
        AdvanceHorizon(positions[excess - 1]);
    }

    /// <summary>Also covers what another replica's summary, or this replica's stored one, covers.</summary>
    public void Merge(DroppedRequests other)
    {
        foreach (ClientFloor floor in other.Floors)
        {
            Raise(floor);
        }

        AdvanceHorizon(other.Horizon);
    }

    public DroppedRequests ToSnapshot() => new(_horizon, [.. _floors.Values]);

    private static RequestId GetClient(RequestId request) => request with { Sequence = 0 };

    private static Eversion Max(Eversion a, Eversion b) => a > b ? a : b;

    private void Raise(ClientFloor floor)
    {
        RequestId client = GetClient(floor.Highest);
        ClientFloor known = _floors.GetValueOrDefault(client);
        ulong sequence = Math.Max(known.Highest.Sequence, floor.Highest.Sequence);
        _floors[client] = new ClientFloor(client with { Sequence = sequence }, Max(known.Position, floor.Position));
    }

    /// <summary>Moves the horizon forward, and removes the floors that it makes redundant.</summary>
    private void AdvanceHorizon(Eversion position)
    {
        _horizon = Max(_horizon, position);
        foreach ((RequestId client, ClientFloor floor) in _floors)
        {
            if (floor.Position <= _horizon)
            {
                _floors.Remove(client);
            }
        }
    }
}
