using Cairn.Common;
using Cairn.Maps;
using Cairn.Messaging.ControlPlane;
using Cairn.Messaging.Wire;
using Cairn.Monitor.Feeds;
using Cairn.Monitor.Hosting;
using Cairn.Monitor.State;
using Cairn.Security;
using Google.Protobuf;
using Grpc.Core;

namespace Cairn.Monitor.Service;

/// <summary>Serves maps from this monitor's applied state, with or without a leader.</summary>
internal sealed class MapCalls(StateFeed feed, MonitorSettings settings)
{
    private const int IncrementalsPerMessageMax = 500;

    // An incremental that changes the CRUSH map carries all of it. With thousands of OSDs, 500 of those would not fit into a message.
    private const int IncrementalBytesPerMessage = GrpcChannels.MessageBytesMax / 8;

    public async Task SubscribeAsync(
        SubscribeMapsRequest request, Credential caller, IServerStreamWriter<MapUpdate> stream, CancellationToken cancellationToken)
    {
        Callers.RequireFsid(settings.Fsid, request.Fsid);
        Epoch have = new(request.HaveEpoch);
        while (true)
        {
            // A subscriber may be ahead of this monitor, which catches up: wait for what is new to both.
            MonitorState state = await feed.WaitForAsync(have.Next, cancellationToken);
            MapUpdate update = NextFor(state, have, request.Newest);
            await stream.WriteAsync(update, cancellationToken);
            have = new Epoch(update.LastEpoch);
            if (have == state.Epoch)
            {
                // End the stream only after the caller has the map with the revocation, which makes an OSD stop.
                Callers.RequireStill(caller, state.Map, isOfMaps: true);
            }
        }
    }

    public MapUpdate Get(GetMapsRequest request)
    {
        MonitorState state = feed.State;
        Epoch first = request.FirstEpoch == 0 ? state.Epoch : new Epoch(request.FirstEpoch);
        Epoch oldest = state.History.Oldest;
        if (first > state.Epoch)
        {
            // The caller has heard of this map, so another monitor has it. On "not kept" the caller would continue without it.
            throw new RpcException(new Status(
                StatusCode.Unavailable, $"this monitor has not got to map {first} yet: its newest is {state.Epoch}"));
        }

        if (state.Map is null || first < oldest || (request.IncrementalsOnly && first == oldest))
        {
            throw new RpcException(new Status(
                StatusCode.NotFound, $"map {first} is not kept: mon.{settings.Name} has {oldest} to {state.Epoch}"));
        }

        MapUpdate update = NewUpdate(state);
        if (!request.IncrementalsOnly)
        {
            AddFull(update, state, first, request.Newest);
        }

        Epoch from = request.IncrementalsOnly ? first : first.Next;
        Epoch last = new(Math.Min(request.LastEpoch, state.Epoch.Value));
        AddIncrementals(update, state, from, last);
        return update;
    }

    private MapUpdate NextFor(MonitorState state, Epoch have, MapName? newest)
    {
        MapUpdate update = NewUpdate(state);
        if (have < state.History.Oldest)
        {
            AddFull(update, state, state.Epoch, newest);
        }
        else
        {
            AddIncrementals(update, state, have.Next, state.Epoch);
        }

        return update;
    }

    private static MapUpdate NewUpdate(MonitorState state) => new()
    {
        OldestEpoch = state.History.Oldest.Value,
        NewestEpoch = state.Epoch.Value,
    };

    /// <param name="newest">
    /// The receiver's newest map. The reply includes a digest near it, by which the receiver can recognize this history.
    /// </param>
    private void AddFull(MapUpdate update, MonitorState state, Epoch epoch, MapName? newest)
    {
        update.Past = newest is not null && state.Digests.Near(new Epoch(newest.Epoch)) is { } past
            ? new MapName { Epoch = past.Epoch.Value, Digest = past.Digest }
            : null;
        ReadOnlyMemory<byte> bytes = epoch == state.Epoch ? feed.FullOf(state.Map!) : state.History.Rebuild(epoch)!.Encode();
        update.Full = UnsafeByteOperations.UnsafeWrap(bytes);
        update.FullEpoch = epoch.Value;
        update.LastEpoch = epoch.Value;
    }

    private static void AddIncrementals(MapUpdate update, MonitorState state, Epoch from, Epoch to)
    {
        int bytes = 0;
        for (Epoch epoch = from;
            epoch <= to && update.Incrementals.Count < IncrementalsPerMessageMax && bytes < IncrementalBytesPerMessage;
            epoch = epoch.Next)
        {
            bool kept = state.History.TryGetDelta(epoch, out ReadOnlyMemory<byte> delta);
            Invariant.Require(kept, $"the incremental of {epoch} is within the kept history");
            update.Incrementals.Add(UnsafeByteOperations.UnsafeWrap(delta));
            update.LastEpoch = epoch.Value;
            bytes += delta.Length;
        }
    }
}
