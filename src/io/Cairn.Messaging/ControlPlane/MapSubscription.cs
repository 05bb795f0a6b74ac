using Cairn.Maps;
using Cairn.Maps.Codecs;
using Cairn.Maps.History;
using Cairn.Maps.Monitors;
using Cairn.Messaging.Wire;
using Google.Protobuf;
using Grpc.Core;
using Microsoft.Extensions.Logging;

namespace Cairn.Messaging.ControlPlane;

/// <summary>
/// The map subscription of a <see cref="MonitorSession"/>. It streams map updates from one monitor, and passes each new
/// map to a sink. When the stream ends or fails, it waits briefly and resubscribes at the next monitor, starting from
/// the map that it has. <see cref="MapHistoryVerifier"/> checks each new stream before its first update is applied.
/// </summary>
internal sealed class MapSubscription(
    MonitorSelector monitors,
    MonitorCaller caller,
    MapHistoryVerifier historyVerifier,
    IdentityMaintainer identityMaintainer,
    MonitorAddressCache? addressCache,
    Guid fsid,
    TimeProvider time,
    ILogger logger
)
{
    /// <inheritdoc cref="MonitorSession.Fault"/>
    public MonitorException? Fault { get; private set; }

    /// <summary>
    /// Receives maps until <paramref name="stopping"/> is canceled or <see cref="Fault"/> is set. Each pass of the loop
    /// reads one stream until it ends or fails, and then backs off and moves on to the next monitor.
    /// </summary>
    public async Task RunAsync(OsdMap? knownMap, IMapSink sink, bool isOsd, CancellationToken stopping)
    {
        Subscriber subscriber = new(knownMap, sink, isOsd);
        while (!stopping.IsCancellationRequested)
        {
            // A failure is attributed to this monitor. Opening the stream may fail over to another, which replaces it.
            MonitorSelector.Monitor monitor = monitors.Current;
            try
            {
                MonitorCaller.OpenedStream<MapUpdate> opened = await OpenAsync(subscriber, stopping)
                    .ConfigureAwait(false);
                monitor = opened.Monitor;

                using AsyncServerStreamingCall<MapUpdate> stream = opened.Stream;
                await ReceiveUpdatesAsync(subscriber, stream.ResponseStream, stopping).ConfigureAwait(false);
            }
            catch (Exception) when (stopping.IsCancellationRequested)
            {
                return;
            }
            catch (Exception e) when (e is RpcException or MonitorException)
            {
                MonitorException failure = ToMonitorException(e);
                bool shouldRetry = HandleCallFailure(subscriber, failure);
                if (!shouldRetry)
                {
                    Fault = failure;
                    return;
                }
            }
            catch (Exception e) when (e is OsdMapMismatchException or MapFormatException)
            {
                // Starting over from a full map discards whatever was wrong with ours.
                ControlPlaneLog.MapUpdateFailed(logger, monitor.Address, e.Message);
                subscriber.WantsFullMap = true;
            }
            catch (DivergentMapException e)
            {
                historyVerifier.LogDivergence(monitor.Address, e);
                await HandleDivergenceAsync(subscriber, stopping).ConfigureAwait(false);
            }
            catch (Exception e)
            {
                // Nothing awaits this task until the session is disposed. If it ended, the process would silently keep
                // its old map.
                ControlPlaneLog.SubscriptionFailed(logger, e);
            }

            // The stream has ended or failed, so the next monitor is tried after a pause.
            monitors.SwitchToNextMonitor(monitor);
            await Task.Delay(subscriber.Backoff, time, CancellationToken.None).ConfigureAwait(false);
            subscriber.Backoff = MonitorBackoff.GetNext(subscriber.Backoff);
        }
    }

    /// <summary>Switches the session to the monitors and the trusted CAs that a map lists.</summary>
    public void UpdateMonitorsAndTrustedCas(OsdMap? map)
    {
        MonitorMap monitorMap = map?.Monitors ?? MonitorMap.None;
        monitors.Update(monitorMap);
        addressCache?.Save(monitorMap);
        if (map is not null)
        {
            identityMaintainer.ApplyMap(map);
        }
    }

    private static MonitorException ToMonitorException(Exception callFailure) =>
        callFailure as MonitorException ?? RpcFailureClassifier.ToMonitorException((RpcException)callFailure);

    private Task<MonitorCaller.OpenedStream<MapUpdate>> OpenAsync(Subscriber subscriber, CancellationToken stopping)
    {
        Epoch haveEpoch = subscriber.WantsFullMap ? Epoch.None : subscriber.Map!.Epoch;
        SubscribeMapsRequest request = new()
        {
            HaveEpoch = haveEpoch.Value,
            Fsid = ByteString.CopyFrom(fsid.ToByteArray(bigEndian: true)),
            Newest = subscriber.Map.ToWire() ?? subscriber.ConfirmedMap,
        };
        return caller.OpenStreamAsync((client, options) => client.SubscribeMaps(request, options), stopping);
    }

    /// <summary>
    /// Applies a monitor's map updates until the stream ends. Before the first one, it verifies that the monitor's
    /// sequence of maps (its history) continues the one that the subscriber knows.
    /// </summary>
    private async Task ReceiveUpdatesAsync(
        Subscriber subscriber,
        IAsyncStreamReader<MapUpdate> updates,
        CancellationToken stopping
    )
    {
        // A subscriber that has a map must not accept updates from monitors that have lost its history.
        // The first read is not awaited yet, because such monitors may never send an update.
        Task<bool> firstUpdate = updates.MoveNext(stopping);
        if (subscriber.Map is not null)
        {
            await historyVerifier
                .VerifyMonitorsAsync(firstUpdate, subscriber.Map, subscriber.IsOsd, stopping)
                .ConfigureAwait(false);
        }

        // A subscriber that found its history lost has dropped its map. It starts over only from the history of
        // ConfirmedMap, a map that the storage daemons (OSDs) have confirmed.
        bool hasUpdate = await firstUpdate.ConfigureAwait(false);
        if (hasUpdate && subscriber.Map is null && subscriber.ConfirmedMap is not null)
        {
            MapHistoryVerifier.VerifyFirstMap(updates.Current, subscriber.ConfirmedMap);
        }

        while (hasUpdate)
        {
            ApplyUpdate(subscriber, updates.Current);
            hasUpdate = await updates.MoveNext(stopping).ConfigureAwait(false);
        }
    }

    /// <summary>Advances the subscriber's map, and records that the subscription is working.</summary>
    private void ApplyUpdate(Subscriber subscriber, MapUpdate update)
    {
        subscriber.Map = MapUpdateApplier.Apply(subscriber.Map, update, subscriber.Sink);
        subscriber.WantsFullMap = subscriber.Map is null;
        UpdateMonitorsAndTrustedCas(subscriber.Map);
        subscriber.WasAuthorized = true;
        subscriber.Backoff = MonitorBackoff.Min;
    }

    /// <summary>
    /// Logs a failed subscription, switches to a new key if one has been installed, and decides whether to retry.
    /// </summary>
    /// <returns>
    /// Whether to subscribe again. It is false if the monitors rejected a subscriber that has never had access and has
    /// no new key.
    /// </returns>
    private bool HandleCallFailure(Subscriber subscriber, MonitorException failure)
    {
        LogCallFailure(failure);

        // Any failure is a reason to look for a new key, because a certificate that is rejected in the TLS handshake
        // looks like an unreachable monitor.
        bool hasNewKey = identityMaintainer.TryReloadKey();
        if (RpcFailureClassifier.IsTransient(failure.Status))
        {
            return true;
        }

        // The monitors have rejected the subscriber. Only a new key or earlier access makes a retry worthwhile.
        bool mayGetAccess = hasNewKey || subscriber.WasAuthorized;
        if (!mayGetAccess)
        {
            return false;
        }

        // An administrator may restore access, so the subscription keeps trying at the slowest rate.
        subscriber.Backoff = MonitorBackoff.Max;
        return true;
    }

    private void LogCallFailure(MonitorException failure)
    {
        if (RpcFailureClassifier.IsTransient(failure.Status))
        {
            ControlPlaneLog.SubscriptionLost(logger, failure.Message);
        }
        else
        {
            ControlPlaneLog.SubscriptionRejected(logger, failure.Message);
        }
    }

    /// <summary>
    /// Handles a monitor whose history differs from the subscriber's. The subscriber normally keeps its map, because
    /// the correct monitors will continue from it. A client abandons its map if the OSDs confirm the leader's history.
    /// </summary>
    private async Task HandleDivergenceAsync(Subscriber subscriber, CancellationToken stopping)
    {
        subscriber.Backoff = MonitorBackoff.Max;
        if (subscriber.IsOsd)
        {
            return;
        }

        MapId? confirmed = await historyVerifier.FindConfirmedMapAsync(stopping).ConfigureAwait(false);
        if (confirmed is null)
        {
            return;
        }

        subscriber.Map = null;
        subscriber.WantsFullMap = true;
        subscriber.ConfirmedMap = confirmed;
        subscriber.Sink.OnMapHistoryReset();
    }

    /// <summary>
    /// The state that lasts from one stream to the next. Only the loop in RunAsync uses it, so it has no lock.
    /// </summary>
    private sealed class Subscriber(OsdMap? knownMap, IMapSink sink, bool isOsd)
    {
        public IMapSink Sink { get; } = sink;

        public bool IsOsd { get; } = isOsd;

        /// <summary>The latest map, or null before the first one and after its history was abandoned.</summary>
        public OsdMap? Map { get; set; } = knownMap;

        /// <summary>Whether the next stream must start with a full map.</summary>
        public bool WantsFullMap { get; set; } = knownMap is null;

        /// <summary>Whether the subscriber started with a map or has received an update.</summary>
        public bool WasAuthorized { get; set; } = knownMap is not null;

        /// <summary>A map of the history that the subscriber is switching to, which OSDs have confirmed.</summary>
        public MapId? ConfirmedMap { get; set; }

        /// <summary>The delay before the next attempt to subscribe.</summary>
        public TimeSpan Backoff { get; set; } = MonitorBackoff.Min;
    }
}
