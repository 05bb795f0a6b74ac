using Cairn.Configuration;
using Cairn.Maps;
using Cairn.Maps.History;
using Cairn.Messaging.Wire;
using Grpc.Core;
using Microsoft.Extensions.Logging;

namespace Cairn.Messaging.ControlPlane;

/// <summary>
/// Checks that the monitors have not lost map history. Monitors that were restored from an old backup would mislead any
/// client that has not seen the lost maps. The OSDs report their latest maps to the leader, so most checks ask the
/// leader whether the OSDs contradict or confirm its history.
/// </summary>
internal sealed class MapHistoryVerifier(MonitorCaller caller, TimeProvider time, ILogger logger)
{
    /// <summary>
    /// This timeout is long enough for an election or two. Without a quorum, maps are accepted unchecked, since no new
    /// ones are created.
    /// </summary>
    private static readonly TimeSpan LeaderTimeout = TimeSpan.FromSeconds(5);

    /// <summary>The time that a client waits for a subscription's first update before it asks the leader.</summary>
    private static readonly TimeSpan FirstUpdateTimeout = MonitorBackoff.Max;

    private readonly LogThrottle _divergenceLogThrottle = new();

    /// <summary>Whether a monitor replies that it has a leader. This does not wait for an election.</summary>
    public async Task<bool> HasLeaderAsync(CancellationToken cancellationToken)
    {
        ProbeReply? reply = await TryProbeAsync(confirm: false, cancellationToken).ConfigureAwait(false);
        return reply is not null && reply.HasLeader;
    }

    /// <exception cref="MonitorException">The leader reports that the monitors have lost map history.</exception>
    public async Task ThrowIfHistoryLostAsync(CancellationToken cancellationToken)
    {
        ProbeReply? leader = await ProbeLeaderAsync(cancellationToken).ConfigureAwait(false);
        if (leader is not null && HasLostHistory(leader))
        {
            throw new MonitorException(StatusCode.FailedPrecondition, leader.HistoryLoss)
            {
                Code = ErrorCode.HistoryDiverged,
            };
        }
    }

    /// <summary>
    /// Checks that the monitors have not lost cluster maps, as after a restore from an old backup, before a subscriber
    /// that already has a map accepts the first update of a stream.
    /// </summary>
    /// <param name="firstUpdate">Completes with true when that update arrives, or false if the stream ends.</param>
    /// <param name="map">The subscriber's map.</param>
    /// <param name="isOsd">Whether the subscriber is an OSD.</param>
    /// <param name="stopping">Canceled when the session is disposed.</param>
    /// <exception cref="DivergentMapException">The monitors have lost maps.</exception>
    public async Task VerifyMonitorsAsync(Task<bool> firstUpdate, OsdMap map, bool isOsd, CancellationToken stopping)
    {
        // Monitors that are behind the subscriber send no update, so a client could wait forever. A storage daemon
        // (OSD) skips this check, because it reports its map to the monitors and learns of a loss that way.
        if (!isOsd)
        {
            await ThrowIfSilentAndBehindAsync(firstUpdate, map, stopping).ConfigureAwait(false);
        }

        // A stream that ends without an update cannot mislead the subscriber.
        bool hasUpdate = await firstUpdate.ConfigureAwait(false);
        if (!hasUpdate)
        {
            return;
        }

        // The leader knows from the OSDs whether maps were lost. Without a leader, no new maps are created, so the
        // update is accepted unchecked.
        ProbeReply? leader = await ProbeLeaderAsync(stopping).ConfigureAwait(false);
        if (leader is not null && HasLostHistory(leader))
        {
            throw new DivergentMapException(leader.HistoryLoss);
        }
    }

    /// <summary>
    /// Checks that the full map in an update descends from a map that OSDs have confirmed. A monitor outside the quorum
    /// may still have the abandoned history.
    /// </summary>
    /// <exception cref="DivergentMapException">The monitor does not have the confirmed map.</exception>
    public static void VerifyFirstMap(MapUpdate update, MapId confirmed)
    {
        bool isOlder = update.FullEpoch < confirmed.Epoch;

        MapId? ancestor = update.Ancestor;
        bool hasOtherMapAtEpoch =
            ancestor is not null && ancestor.Epoch == confirmed.Epoch && !ancestor.Equals(confirmed);
        if (isOlder || hasOtherMapAtEpoch)
        {
            throw new DivergentMapException(
                $"the monitor does not have map {confirmed.ToMapVersion()}, which OSDs have confirmed"
            );
        }
    }

    /// <returns>
    /// The latest of the leader's maps that an OSD has, or null unless the OSDs confirm the leader's history.
    /// </returns>
    public async Task<MapId?> FindConfirmedMapAsync(CancellationToken cancellationToken)
    {
        ProbeReply? leader = await ProbeLeaderAsync(cancellationToken).ConfigureAwait(false);
        if (leader is null || HasLostHistory(leader))
        {
            return null;
        }

        // The field is optional, and a leader that omits it counts as confirmed.
        if (leader.HasHistoryConfirmed && !leader.HistoryConfirmed)
        {
            return null;
        }

        return leader.LatestConfirmedMap;
    }

    /// <summary>Logs that a monitor's history differs from the subscriber's. The message is rate-limited.</summary>
    public void LogDivergence(HostPort monitor, DivergentMapException divergence)
    {
        if (_divergenceLogThrottle.ShouldLog(time))
        {
            ControlPlaneLog.MapHistoryDiverged(logger, monitor, divergence.Message);
        }
    }

    private static bool HasLostHistory(ProbeReply leader) => leader.HistoryLoss.Length > 0;

    /// <summary>
    /// Detects monitors that have lost maps, which send no update because they have nothing newer than the subscriber.
    /// If the first update is overdue, it asks their leader, and throws if the leader's map is older than the
    /// subscriber's. Otherwise it returns, even if the update has not arrived.
    /// </summary>
    private async Task ThrowIfSilentAndBehindAsync(Task<bool> firstUpdate, OsdMap map, CancellationToken stopping)
    {
        // A probe returns null while there is no leader, so the wait and the probe are repeated.
        ProbeReply? leader = null;
        while (leader is null)
        {
            Task timeout = Task.Delay(FirstUpdateTimeout, time, CancellationToken.None);
            Task completed = await Task.WhenAny(firstUpdate, timeout).ConfigureAwait(false);
            if (completed == firstUpdate)
            {
                return;
            }

            leader = await ProbeLeaderAsync(stopping).ConfigureAwait(false);
        }

        if (leader.Epoch < map.Epoch.Value)
        {
            throw new DivergentMapException(
                $"its latest map is {new Epoch(leader.Epoch)}, but the local map is {map.Version}"
            );
        }
    }

    /// <returns>What the leader knows about its map history, or null if there is no leader.</returns>
    private Task<ProbeReply?> ProbeLeaderAsync(CancellationToken cancellationToken) =>
        TryProbeAsync(confirm: true, cancellationToken);

    /// <returns>The reply, or null if the call failed, timed out or was canceled.</returns>
    private async Task<ProbeReply?> TryProbeAsync(bool confirm, CancellationToken cancellationToken)
    {
        using TimeoutSource timeout = new(LeaderTimeout, time, cancellationToken);
        try
        {
            Task<ProbeReply> probe = caller.CallAsync(
                (client, options) => client.ProbeAsync(new ProbeRequest { Confirm = confirm }, options),
                timeout.Token
            );
            return await probe.ConfigureAwait(false);
        }
        catch (Exception e) when (e is MonitorException or OperationCanceledException)
        {
            return null;
        }
    }
}
