using Cairn.Common;
using Cairn.Maps;
using Cairn.Maps.Auth;
using Cairn.Maps.History;
using Cairn.Messaging.ControlPlane;
using Cairn.Messaging.Wire;
using Cairn.Monitor.Feeds;
using Cairn.Monitor.Hosting;
using Cairn.Monitor.State;
using Google.Protobuf;
using Grpc.Core;

namespace Cairn.Monitor.Service;

/// <summary>Serves maps from this monitor's applied state, with or without a leader.</summary>
internal sealed class MapRpcHandler(StateFeed feed, MonitorSettings settings)
{
    private const int MaxIncrementalsPerMessage = 500;

    // An incremental that changes the CRUSH map carries all of it. With thousands of OSDs, 500 of those would not fit
    // into a message.
    private const int IncrementalBytesPerMessage = GrpcChannelFactory.MaxMessageBytes / 8;

    // Clients have their own queue, so that they cannot delay the start of an OSD.
    private readonly SemaphoreSlim _daemonRebuilds = new(1, 1);
    private readonly SemaphoreSlim _clientRebuilds = new(1, 1);

    /// <summary>
    /// Streams every new map to a subscriber, until the call is canceled or the subscriber loses access. A subscriber gets
    /// no map after the update that contains its revocation, wherever it makes the call wait.
    /// </summary>
    public async Task SubscribeAsync(
        SubscribeMapsRequest request,
        RpcCaller caller,
        IServerStreamWriter<MapUpdate> stream,
        CancellationToken cancellationToken
    )
    {
        RpcAuthorizer.RequireFsid(settings.Fsid, request.Fsid);

        // The subscriber can have delayed the headers of the response until after its revocation.
        RpcAuthorizer.Reauthorize(caller, feed.State.Map, Right.ReadMaps);

        Epoch subscriberEpoch = new(request.HaveEpoch);
        while (true)
        {
            MonitorState state = await WaitForNewerMapAsync(caller, subscriberEpoch, cancellationToken);
            MapUpdate update = BuildNextUpdate(state, subscriberEpoch, request.Newest);
            Task write = stream.WriteAsync(update, cancellationToken);
            if (!write.IsCompleted)
            {
                await ReauthorizeUntilAsync(write, caller, state.Epoch, cancellationToken);
            }

            await write;

            // If the map that has just been sent revokes the subscriber, the stream ends here.
            subscriberEpoch = new Epoch(update.LastEpoch);
            if (subscriberEpoch == state.Epoch)
            {
                RpcAuthorizer.Reauthorize(caller, state.Map, Right.ReadMaps);
            }
        }
    }

    /// <summary>
    /// Waits for a map that the subscriber lacks, and checks its access in each map that it already has or claims to have.
    /// A revoked OSD thus first receives the map with its revocation, which makes it stop.
    /// </summary>
    private async Task<MonitorState> WaitForNewerMapAsync(
        RpcCaller caller,
        Epoch subscriberEpoch,
        CancellationToken cancellationToken
    )
    {
        MonitorState state = await feed.WaitForEpochAsync(new Epoch(1), cancellationToken);

        // A subscriber may be ahead of this monitor while it catches up.
        while (state.Epoch <= subscriberEpoch)
        {
            RpcAuthorizer.Reauthorize(caller, state.Map, Right.ReadMaps);
            state = await feed.WaitForEpochAsync(state.Epoch.Next, cancellationToken);
        }

        return state;
    }

    /// <summary>
    /// Checks a subscriber's access in each later map, until a write has ended. The subscriber decides how long that takes,
    /// and could otherwise wait out its revocation, and then receive all maps up to the newest.
    /// </summary>
    private async Task ReauthorizeUntilAsync(
        Task write,
        RpcCaller caller,
        Epoch checkedEpoch,
        CancellationToken cancellationToken
    )
    {
        using var waiting = CancellationTokenSource.CreateLinkedTokenSource(cancellationToken);
        while (true)
        {
            Task<MonitorState> next = feed.WaitForEpochAsync(checkedEpoch.Next, waiting.Token).AsTask();
            Task first = await Task.WhenAny(write, next);
            if (first == write)
            {
                await waiting.CancelAsync();
                return;
            }

            MonitorState state = await next;
            RpcAuthorizer.Reauthorize(caller, state.Map, Right.ReadMaps);
            checkedEpoch = state.Epoch;
        }
    }

    /// <summary>
    /// Runs <see cref="GetMaps"/>. Rebuilding a past map replays the history. Rebuilds run one at a time and outside
    /// the thread pool, on which Raft depends: lagging OSDs all ask at once, exactly when the monitors are busy.
    /// </summary>
    public async Task<MapUpdate> GetMapsAsync(
        GetMapsRequest request,
        bool isClient,
        CancellationToken cancellationToken
    )
    {
        // Only a request for a full map of a specific epoch can need a rebuild. A first epoch of 0 means the newest
        // map.
        bool mayRebuildMap = request.FirstEpoch != 0 && !request.IncrementalsOnly;
        if (!mayRebuildMap)
        {
            return GetMaps(request);
        }

        // Clients have their own queue, so that they cannot delay the start of an OSD.
        SemaphoreSlim gate = isClient ? _clientRebuilds : _daemonRebuilds;
        await gate.WaitAsync(cancellationToken);
        try
        {
            return await Task.Factory.StartNew(
                () => GetMaps(request),
                cancellationToken,
                TaskCreationOptions.LongRunning,
                TaskScheduler.Default
            );
        }
        finally
        {
            gate.Release();
        }
    }

    /// <summary>
    /// Returns a range of maps: the first in full, unless only incrementals are requested, and the rest as
    /// incrementals. A first epoch of 0 means the newest map.
    /// </summary>
    public MapUpdate GetMaps(GetMapsRequest request)
    {
        MonitorState state = feed.State;
        Epoch first = request.FirstEpoch == 0 ? state.Epoch : new Epoch(request.FirstEpoch);
        RequireAvailable(state, first, request);

        MapUpdate update = CreateUpdate(state);
        if (!request.IncrementalsOnly)
        {
            AddFullMap(update, state, first, request.Newest);
        }

        Epoch firstIncremental = request.IncrementalsOnly ? first : first.Next;
        Epoch last = new(Math.Min(request.LastEpoch, state.Epoch.Value));
        AddIncrementals(update, state, firstIncremental, last);
        return update;
    }

    /// <summary>Requires that the first epoch of a request is neither too new nor too old for this monitor.</summary>
    private void RequireAvailable(MonitorState state, Epoch first, GetMapsRequest request)
    {
        Epoch oldest = state.History.Oldest;
        if (first > state.Epoch)
        {
            // The caller has seen this epoch, so another monitor has it. If the reply were NotFound, the caller would
            // continue without it.
            string message = $"this monitor does not have map epoch {first} yet; its latest epoch is {state.Epoch}";
            throw new RpcException(new Status(StatusCode.Unavailable, message));
        }

        // The oldest epoch is retained only as a full map.
        bool isRetained = request.IncrementalsOnly ? first > oldest : first >= oldest;
        if (state.Map is null || !isRetained)
        {
            string message =
                $"map epoch {first} is no longer available: "
                + $"mon.{settings.Name} has epochs {oldest} to {state.Epoch}";
            throw new RpcException(new Status(StatusCode.NotFound, message));
        }
    }

    /// <summary>Returns the incrementals that a subscriber lacks, or the newest map if it is too far behind.</summary>
    private MapUpdate BuildNextUpdate(MonitorState state, Epoch have, MapId? newest)
    {
        MapUpdate update = CreateUpdate(state);
        if (have < state.History.Oldest)
        {
            AddFullMap(update, state, state.Epoch, newest);
        }
        else
        {
            AddIncrementals(update, state, have.Next, state.Epoch);
        }

        return update;
    }

    private static MapUpdate CreateUpdate(MonitorState state) =>
        new() { OldestEpoch = state.History.Oldest.Value, NewestEpoch = state.Epoch.Value };

    /// <param name="newest">
    /// The receiver's newest map. The reply includes a nearby digest with which the receiver can verify this history.
    /// </param>
    private void AddFullMap(MapUpdate update, MonitorState state, Epoch epoch, MapId? newest)
    {
        MapVersion? ancestor = newest is null ? null : state.Digests.FindNearest(new Epoch(newest.Epoch));
        if (ancestor is not null)
        {
            update.Ancestor = new MapId { Epoch = ancestor.Value.Epoch.Value, Digest = ancestor.Value.Digest };
        }

        ReadOnlyMemory<byte> bytes =
            epoch == state.Epoch ? feed.GetEncodedMap(state.Map!) : state.History.RebuildMap(epoch)!.Encode();
        update.Full = UnsafeByteOperations.UnsafeWrap(bytes);
        update.FullEpoch = epoch.Value;
        update.LastEpoch = epoch.Value;
    }

    /// <summary>Adds the incrementals of a range of epochs, as far as they fit into one message.</summary>
    private static void AddIncrementals(MapUpdate update, MonitorState state, Epoch from, Epoch to)
    {
        int bytes = 0;
        for (Epoch epoch = from; epoch <= to; epoch = epoch.Next)
        {
            bool isFull = update.Incrementals.Count >= MaxIncrementalsPerMessage || bytes >= IncrementalBytesPerMessage;
            if (isFull)
            {
                return;
            }

            bool kept = state.History.TryGetDelta(epoch, out ReadOnlyMemory<byte> delta);
            Invariant.Require(kept, $"the incremental for {epoch} must be within the retained history");
            update.Incrementals.Add(UnsafeByteOperations.UnsafeWrap(delta));
            update.LastEpoch = epoch.Value;
            bytes += delta.Length;
        }
    }
}
