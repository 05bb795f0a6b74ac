using Cairn.Common;
using Cairn.Configuration;
using Cairn.Maps;
using Cairn.Maps.Codecs;
using Cairn.Maps.Commands;
using Cairn.Maps.History;
using Cairn.Maps.Monitors;
using Cairn.Messaging.Wire;
using Cairn.Security;
using Google.Protobuf;
using Grpc.Core;
using Microsoft.Extensions.Logging;

namespace Cairn.Messaging.ControlPlane;

/// <summary>
/// A client's or OSD's session with the monitors, for calls, streams and the map subscription. Any monitor can be used,
/// because monitors forward requests to the leader as needed. If one fails, the next is tried. If one is slow to
/// respond, the request is also sent to the next, and the first reply wins.
/// </summary>
public sealed class MonitorSession : IMonitorSession
{
    // Longer than most replies take. A hung monitor would never reply.
    private static readonly TimeSpan HedgeDelay = TimeSpan.FromMilliseconds(500);

    // The delay is shorter until the first reply, because no monitor is known to be working yet.
    private static readonly TimeSpan InitialHedgeDelay = TimeSpan.FromMilliseconds(100);

    // Long enough for an election or two. Without a quorum, maps are accepted unchecked, since no new ones are created.
    private static readonly TimeSpan LeaderTimeout = TimeSpan.FromSeconds(5);
    private static readonly TimeSpan MinBackoff = TimeSpan.FromMilliseconds(50);
    private static readonly TimeSpan MaxBackoff = TimeSpan.FromSeconds(1);

    private readonly MonitorSelector _ring;
    private readonly MonitorAddressCache? _addressCache;
    private readonly EntityIdentity _identity;
    private readonly CertificateRenewer _renewer;
    private readonly Guid _fsid;
    private readonly TimeSpan _callTimeout;
    private readonly ILogger _logger;
    private readonly CancellationTokenSource _stopping = new();
    private readonly LogThrottle _divergenceLogThrottle = new();
    private volatile bool _hasTriedRenewal;
    private volatile MonitorSelector.Monitor? _lastResponder;
    private volatile bool _hasCheckedTrust;
    private long? _keyReadMs;
    private Task _subscription = Task.CompletedTask;
    private Task _renewals = Task.CompletedTask;

    /// <param name="user">The client on whose behalf all calls are made, or null.</param>
    public MonitorSession(CairnConfig config, EntityIdentity identity, ILogger logger, string? user = null)
        : this(MonitorAddressCache.For(config), config, identity, logger, user) { }

    private MonitorSession(
        MonitorAddressCache cache,
        CairnConfig config,
        EntityIdentity identity,
        ILogger logger,
        string? user
    )
        : this(cache.GetAddresses(), identity, config.Fsid, config.GetDuration("rados_mon_op_timeout"), logger, user) =>
        _addressCache = cache;

    /// <param name="callTimeout">
    /// The timeout for one call, including retries on other monitors (<c>rados_mon_op_timeout</c>).
    /// </param>
    public MonitorSession(
        IReadOnlyList<HostPort> monitors,
        EntityIdentity identity,
        Guid fsid,
        TimeSpan callTimeout,
        ILogger logger,
        string? user = null
    )
    {
        if (monitors.Count == 0)
        {
            throw new ArgumentException("no monitor addresses are configured (mon_host)", nameof(monitors));
        }

        _ring = new MonitorSelector(monitors, identity, user);
        _identity = identity;
        _renewer = new CertificateRenewer(identity, RenewCertificateAsync, logger);
        _fsid = fsid;
        _callTimeout = callTimeout;
        _logger = logger;
    }

    /// <summary>
    /// The error that ended the subscription before the first map arrived: the monitors belong to another cluster or
    /// denied access.
    /// </summary>
    public MonitorException? Fault { get; private set; }

    public TimeProvider Time => _identity.Time;

    /// <summary>A client for each monitor, for queries that a monitor can answer only about itself.</summary>
    public IEnumerable<MonitorService.MonitorServiceClient> Clients => _ring.All.Select(static m => m.Client);

    /// <summary>Like <see cref="Clients"/>, but for calls on behalf of a user, unless that is null.</summary>
    public IEnumerable<MonitorService.MonitorServiceClient> GetClients(string? user) =>
        _ring.All.Select(m => new MonitorService.MonitorServiceClient(m.Channel.ForUser(user)));

    /// <summary>
    /// A monitor renews its own certificate, and applies maps to its identity before any session receives them.
    /// </summary>
    private bool MaintainsIdentity => _identity.Name.Type != EntityType.Monitor;

    /// <summary>
    /// Subscribes to maps, starting from <paramref name="knownMap"/> or, if that is null, from the newest map, until
    /// the session is disposed. Call it once per session.
    /// </summary>
    /// <param name="isOsd">
    /// True for an OSD, which never abandons its map history. A client may have received its first map from the wrong
    /// monitors, so it switches to a different history once most OSDs follow that history and none contradicts it.
    /// </param>
    public void Subscribe(OsdMap? knownMap, IMapSink sink, bool isOsd = false)
    {
        Invariant.Require(_subscription.IsCompleted && Fault is null, "a session can have only one subscription");
        UpdateMonitorsAndTrustedCas(knownMap);
        _hasTriedRenewal = true; // From now on, renewal runs in the background and calls do not wait for it.
        _renewals = MaintainsIdentity ? Task.Run(() => _renewer.RunAsync(_stopping.Token)) : Task.CompletedTask;
        _subscription = Task.Run(() => RunSubscriptionAsync(knownMap, sink, isOsd));
    }

    /// <summary>Renews the certificate now. The session also does this automatically when renewal is due.</summary>
    /// <exception cref="MonitorException">
    /// The monitors rejected the request, or none of them could process it.
    /// </exception>
    public Task RenewCertificateAsync(CancellationToken cancellationToken) =>
        CertificateClient.RenewAsync(_identity, _ring.All.Select(static m => m.Address), cancellationToken);

    /// <summary>
    /// Submits a command, assigning it an ID if it has none. The command is applied only once even if it is retried.
    /// </summary>
    /// <returns>The result, which may be a rejection.</returns>
    public Task<CommandResult> SubmitCommandAsync(Command command, CancellationToken cancellationToken) =>
        SubmitCommandAsync(command, user: null, cancellationToken);

    /// <summary>Submits a command on behalf of a user, unless that is null.</summary>
    public Task<CommandResult> SubmitCommandAsync(Command command, string? user, CancellationToken cancellationToken)
    {
        Command sent = command;
        if (command.Id.IsEmpty)
        {
            // Set the ID on a copy. If the caller submits the same object again, that is a new command and not a retry.
            sent = command.Clone();
            sent.Id = ByteString.CopyFrom(Guid.NewGuid().ToByteArray(bigEndian: true));
        }

        return CallAsync(
            (client, options) => client.SubmitCommandAsync(sent, options.ForUser(user)),
            cancellationToken
        );
    }

    /// <summary>Makes an idempotent call.</summary>
    /// <exception cref="MonitorException">The request was rejected, or no monitor replied in time.</exception>
    public Task<T> CallAsync<T>(
        Func<MonitorService.MonitorServiceClient, CallOptions, AsyncUnaryCall<T>> call,
        CancellationToken cancellationToken
    ) =>
        CallWithFailoverAsync(
            (monitor, options) =>
            {
                AsyncUnaryCall<T> started = call(monitor.Client, options);
                return (started, started.ResponseAsync);
            },
            cancellationToken
        );

    /// <summary>Reads a finite stream to its end. The stream may be restarted from the beginning on failure.</summary>
    /// <exception cref="MonitorException">The request was rejected, or no monitor replied in time.</exception>
    public Task<List<T>> ReadStreamAsync<T>(
        Func<MonitorService.MonitorServiceClient, CallOptions, AsyncServerStreamingCall<T>> call,
        CancellationToken cancellationToken
    ) =>
        CallWithFailoverAsync(
            (monitor, options) =>
            {
                AsyncServerStreamingCall<T> started = call(monitor.Client, options);
                return (started, ReadAllAsync(started, options.CancellationToken));
            },
            cancellationToken
        );

    /// <summary>
    /// Opens an unbounded stream on a responsive monitor, which sends its headers immediately. If the stream breaks,
    /// the caller must open a new one.
    /// </summary>
    /// <exception cref="MonitorException">The request was rejected, or no monitor replied in time.</exception>
    public async Task<(HostPort Monitor, AsyncServerStreamingCall<T> Stream)> OpenServerStreamAsync<T>(
        Func<MonitorService.MonitorServiceClient, CallOptions, AsyncServerStreamingCall<T>> call,
        CancellationToken cancellationToken
    )
    {
        (MonitorSelector.Monitor monitor, AsyncServerStreamingCall<T> stream) = await OpenStreamAsync(
                call,
                cancellationToken
            )
            .ConfigureAwait(false);
        return (monitor.Address, stream);
    }

    /// <summary>
    /// Returns the newest epoch known to the monitors, for callers that cannot find something in their own map.
    /// </summary>
    /// <exception cref="MonitorException">
    /// No monitor replied in time, or the monitors report that they have lost part of their map history.
    /// </exception>
    public async Task<Epoch> GetLatestEpochAsync(CancellationToken cancellationToken)
    {
        MonStatReply stat = await CallAsync(
                static (client, options) => client.MonStatAsync(new MonStatRequest(), options),
                cancellationToken
            )
            .ConfigureAwait(false);
        return await ProbeLeaderAsync(cancellationToken).ConfigureAwait(false) is { HistoryLoss: { Length: > 0 } lost }
            ? throw new MonitorException(StatusCode.FailedPrecondition, lost) { Code = ErrorCode.HistoryDiverged }
            : new Epoch(stat.Epoch);
    }

    public async Task VerifyHistoryAsync(CancellationToken cancellationToken)
    {
        // Clients also work without a quorum, and then do not wait for a leader.
        if (
            await TryProbeAsync(confirm: false, cancellationToken).ConfigureAwait(false) is { HasLeader: true }
            && await ProbeLeaderAsync(cancellationToken).ConfigureAwait(false) is { HistoryLoss: { Length: > 0 } lost }
        )
        {
            throw new MonitorException(StatusCode.FailedPrecondition, lost) { Code = ErrorCode.HistoryDiverged };
        }
    }

    public async ValueTask DisposeAsync()
    {
        await RememberMonitorsAsync().ConfigureAwait(false);
        await _stopping.CancelAsync().ConfigureAwait(false);
        await _subscription.ConfigureAwait(false);
        await _renewals.ConfigureAwait(false);
        _ring.Dispose();
    }

    /// <summary>
    /// Sends subsequent calls and subscriptions to another monitor, because the current one has nothing usable.
    /// </summary>
    public void SwitchMonitor() => _ring.SwitchToNextMonitor(_ring.Current);

    /// <summary>Asks for the current monitors, unless the session receives them with its maps.</summary>
    private async Task RememberMonitorsAsync()
    {
        if (
            _addressCache is { IsEnabled: true }
            && _subscription.IsCompleted
            && _lastResponder is { } monitor
            && !_stopping.IsCancellationRequested
        )
        {
            try
            {
                ProbeReply reply = await monitor
                    .Client.ProbeAsync(new ProbeRequest(), deadline: Time.GetDeadline(HedgeDelay))
                    .ConfigureAwait(false);
                _addressCache.Save(reply.HasLeader ? MonitorMap.FromWire(reply.Monitors) : MonitorMap.None);
            }
            catch (RpcException)
            {
                // The next session tries again.
            }
        }
    }

    private Task<(MonitorSelector.Monitor Monitor, AsyncServerStreamingCall<T> Stream)> OpenStreamAsync<T>(
        Func<MonitorService.MonitorServiceClient, CallOptions, AsyncServerStreamingCall<T>> call,
        CancellationToken cancellationToken
    ) =>
        CallWithFailoverAsync(
            (monitor, options) =>
            {
                AsyncServerStreamingCall<T> started = call(
                    monitor.Client,
                    new CallOptions(cancellationToken: options.CancellationToken)
                );
                return (started, WaitForHeadersAsync(monitor, started));
            },
            cancellationToken
        );

    private async Task RunSubscriptionAsync(OsdMap? knownMap, IMapSink sink, bool isOsd)
    {
        OsdMap? map = knownMap;
        bool wantsFull = knownMap is null;
        bool wasAuthorized = knownMap is not null;
        MapId? confirmed = null; // A map of the history that the session is switching to.
        TimeSpan backoff = MinBackoff;
        while (!_stopping.IsCancellationRequested)
        {
            MonitorSelector.Monitor monitor = _ring.Current;
            try
            {
                SubscribeMapsRequest request = CreateSubscribeRequest(
                    wantsFull ? Epoch.None : map!.Epoch,
                    map.ToWire() ?? confirmed
                );
                (monitor, AsyncServerStreamingCall<MapUpdate> opened) = await OpenStreamAsync(
                        (client, options) => client.SubscribeMaps(request, options),
                        _stopping.Token
                    )
                    .ConfigureAwait(false);
                using AsyncServerStreamingCall<MapUpdate> stream = opened;
                Task<bool> next = stream.ResponseStream.MoveNext(_stopping.Token);
                await (
                    map is null ? VerifyFirstMapAsync(next, stream, confirmed) : VerifyMonitorsAsync(next, map, isOsd)
                ).ConfigureAwait(false);
                for (; await next.ConfigureAwait(false); next = stream.ResponseStream.MoveNext(_stopping.Token))
                {
                    map = MapUpdateApplier.Apply(map, stream.ResponseStream.Current, sink);
                    wantsFull = map is null;
                    UpdateMonitorsAndTrustedCas(map);
                    wasAuthorized = true;
                    backoff = MinBackoff;
                }
            }
            catch (Exception) when (_stopping.IsCancellationRequested)
            {
                return;
            }
            catch (Exception e) when (e is RpcException or MonitorException)
            {
                MonitorException lost = e as MonitorException ?? ToMonitorException((RpcException)e);
                LogSubscriptionFailure(lost);
                if (!TryReloadKey() && !IsTransient(lost.Status) && !wasAuthorized)
                {
                    Fault = lost;
                    return;
                }

                backoff = IsTransient(lost.Status) ? backoff : MaxBackoff; // An administrator may restore access.
            }
            catch (Exception e) when (e is OsdMapMismatchException or MapFormatException)
            {
                // Start over from a full map, which discards whatever was wrong with ours.
                ControlPlaneLog.MapUpdateFailed(_logger, monitor.Address, e.Message);
                wantsFull = true;
            }
            catch (DivergentMapException e)
            {
                // Keep our map; the correct monitors will continue from it.
                LogMapHistoryDiverged(monitor, e);
                backoff = MaxBackoff;
                if (!isOsd && await FindConfirmedMapAsync().ConfigureAwait(false) is { } other)
                {
                    (map, wantsFull, confirmed) = (null, true, other);
                    sink.OnMapHistoryReset();
                }
            }

            _ring.SwitchToNextMonitor(monitor);
            await Task.Delay(backoff, Time, CancellationToken.None).ConfigureAwait(false);
            backoff = GetNextBackoff(backoff);
        }
    }

    private SubscribeMapsRequest CreateSubscribeRequest(Epoch have, MapId? newest) =>
        new()
        {
            HaveEpoch = have.Value,
            Fsid = ByteString.CopyFrom(_fsid.ToByteArray(bigEndian: true)),
            Newest = newest,
        };

    /// <summary>
    /// Switches to a new key if an administrator has installed one. Any failure is a reason to look, because a
    /// certificate that is rejected in the TLS handshake looks like an unreachable monitor.
    /// </summary>
    private bool TryReloadKey()
    {
        long nowMs = Time.GetMonotonicMs();
        if (nowMs - _keyReadMs < MaxBackoff.TotalMilliseconds)
        {
            return false;
        }

        _keyReadMs = nowMs;
        if (!_identity.TryReload())
        {
            return false;
        }

        ControlPlaneLog.KeyReloaded(_logger, _identity.Name);
        _ring.Reconnect();
        return true;
    }

    private void UpdateMonitorsAndTrustedCas(OsdMap? map)
    {
        _ring.Update(map?.Monitors ?? MonitorMap.None);
        _addressCache?.Save(map?.Monitors ?? MonitorMap.None);
        if (map is not null && MaintainsIdentity)
        {
            _identity.ApplyMap(map);
        }
    }

    private void LogSubscriptionFailure(MonitorException lost)
    {
        if (IsTransient(lost.Status))
        {
            ControlPlaneLog.SubscriptionLost(_logger, lost.Message);
        }
        else
        {
            ControlPlaneLog.SubscriptionRejected(_logger, lost.Message);
        }
    }

    private void LogMapHistoryDiverged(MonitorSelector.Monitor monitor, DivergentMapException e)
    {
        if (_divergenceLogThrottle.ShouldLog(Time))
        {
            ControlPlaneLog.MapHistoryDiverged(_logger, monitor.Address, e.Message);
        }
    }

    /// <summary>
    /// Checks that the monitors have not lost map history, before accepting the first update after resubscribing.
    /// Monitors restored from an old backup would mislead any client that has not seen the lost maps.
    /// </summary>
    /// <exception cref="DivergentMapException">
    /// OSDs contradict the monitors, or the monitors lack the current map.
    /// </exception>
    private async Task VerifyMonitorsAsync(Task<bool> firstUpdate, OsdMap map, bool isOsd)
    {
        // Monitors that lack this epoch send nothing until they reach it, so a client asks their leader. An OSD finds
        // out by its reports.
        ProbeReply? leader = null;
        while (
            !isOsd
            && leader is null
            && await Task.WhenAny(firstUpdate, Task.Delay(MaxBackoff, Time, CancellationToken.None))
                .ConfigureAwait(false) != firstUpdate
        )
        {
            leader = await ProbeLeaderAsync(_stopping.Token).ConfigureAwait(false);
        }

        if (leader?.Epoch < map.Epoch.Value)
        {
            throw new DivergentMapException(
                $"its latest map is {new Epoch(leader.Epoch)}, but the local map is {map.Version}"
            );
        }

        if (
            await firstUpdate.ConfigureAwait(false)
            && await ProbeLeaderAsync(_stopping.Token).ConfigureAwait(false) is { HistoryLoss: { Length: > 0 } lost }
        )
        {
            throw new DivergentMapException(lost);
        }
    }

    /// <summary>
    /// Checks that a full map descends from the confirmed one, if any. A monitor outside the quorum may still have the
    /// abandoned history.
    /// </summary>
    private static async Task VerifyFirstMapAsync(
        Task<bool> firstUpdate,
        AsyncServerStreamingCall<MapUpdate> stream,
        MapId? confirmed
    )
    {
        if (
            confirmed is not null
            && await firstUpdate.ConfigureAwait(false)
            && stream.ResponseStream.Current is var update
            && (
                update.FullEpoch < confirmed.Epoch
                || (update.Ancestor?.Epoch == confirmed.Epoch && !update.Ancestor.Equals(confirmed))
            )
        )
        {
            throw new DivergentMapException(
                $"the monitor does not have map {confirmed.ToMapVersion()}, which OSDs have confirmed"
            );
        }
    }

    /// <returns>
    /// The latest of the leader's maps that an OSD has, or null unless the OSDs confirm the leader's history.
    /// </returns>
    private async Task<MapId?> FindConfirmedMapAsync() =>
        await ProbeLeaderAsync(_stopping.Token).ConfigureAwait(false) is { HistoryLoss: "" } leader
        && (leader.HistoryConfirmed || !leader.HasHistoryConfirmed)
            ? leader.LatestConfirmedMap
            : null;

    /// <returns>What the leader knows about its map history, or null if there is no leader.</returns>
    private Task<ProbeReply?> ProbeLeaderAsync(CancellationToken cancellationToken) =>
        TryProbeAsync(confirm: true, cancellationToken);

    private async Task<ProbeReply?> TryProbeAsync(bool confirm, CancellationToken cancellationToken)
    {
        using TimeoutSource timeout = new(LeaderTimeout, Time, cancellationToken);
        try
        {
            return await CallAsync(
                    (client, options) => client.ProbeAsync(new ProbeRequest { Confirm = confirm }, options),
                    timeout.Token
                )
                .ConfigureAwait(false);
        }
        catch (Exception e) when (e is MonitorException or OperationCanceledException)
        {
            return null;
        }
    }

    /// <param name="startCall">Starts a call. The call is canceled if another monitor replies first.</param>
    private async Task<T> CallWithFailoverAsync<T>(
        Func<MonitorSelector.Monitor, CallOptions, (IDisposable Call, Task<T> Answer)> startCall,
        CancellationToken cancellationToken
    )
    {
        DateTime deadline = Time.GetDeadline(_callTimeout);
        await EnsureCertificateAsync(cancellationToken).ConfigureAwait(false);
        TimeSpan backoff = MinBackoff;
        RpcException? last = null;
        var pendingCalls = new Dictionary<MonitorSelector.Monitor, (IDisposable Call, Task<T> Answer)>();
        try
        {
            for (int attempt = 1; ; attempt++)
            {
                MonitorSelector.Monitor current = _ring.Current;
                if (!pendingCalls.ContainsKey(current))
                {
                    pendingCalls.Add(
                        current,
                        startCall(current, new CallOptions(deadline: deadline, cancellationToken: cancellationToken))
                    );
                }

                if (await WaitForFirstCompletedAsync(pendingCalls).ConfigureAwait(false) is not { } ended)
                {
                    _ring.SwitchToNextMonitor(current);
                    ThrowIfPastDeadline(deadline, last);
                    continue;
                }

                pendingCalls.Remove(ended, out (IDisposable Call, Task<T> Answer) started);
                try
                {
                    T result = await started.Answer.ConfigureAwait(false);
                    _lastResponder = ended;
                    _ring.RecordSuccess(ended);
                    return result;
                }
                catch (RpcException e)
                {
                    started.Call.Dispose();
                    ThrowIfNotRetryable(e, cancellationToken);
                    last = RpcFailureClassifier.SelectErrorToReport(last, e);
                }

                ThrowIfPastDeadline(deadline - backoff, last);
                _ring.SwitchToNextMonitor(ended);
                if (attempt % _ring.All.Count == 0)
                {
                    await ThrowIfUntrustedAsync(cancellationToken).ConfigureAwait(false);
                    await Task.Delay(backoff, Time, cancellationToken).ConfigureAwait(false);
                    backoff = GetNextBackoff(backoff);
                }
            }
        }
        finally
        {
            foreach ((IDisposable pending, _) in pendingCalls.Values)
            {
                pending.Dispose();
            }
        }
    }

    /// <summary>
    /// Tries once to renew the certificate before the first call, because a short-lived command has no map subscription
    /// to do so. No call can succeed without a valid certificate.
    /// </summary>
    private async Task EnsureCertificateAsync(CancellationToken cancellationToken)
    {
        if (_hasTriedRenewal && !_identity.IsExpired)
        {
            return;
        }

        _hasTriedRenewal = true;
        if (
            await _renewer.RenewIfDueAsync(cancellationToken).ConfigureAwait(false) is { } failure
            && _identity.IsExpired
        )
        {
            throw new MonitorException(
                failure.Status,
                $"{failure.Message}; {_identity.FormatValidityError()}",
                failure
            );
        }
    }

    /// <summary>
    /// Detects that this host missed the end of a CA rotation. It then still trusts the monitors, but they reject its
    /// certificate during the TLS handshake, which looks as if they were down. Only a renewal, which needs no client
    /// certificate, returns the reason.
    /// </summary>
    private async Task ThrowIfUntrustedAsync(CancellationToken cancellationToken)
    {
        if (_hasCheckedTrust || _lastResponder is not null || _identity.TrustedCas.All.Count == 1 || !MaintainsIdentity)
        {
            return;
        }

        try
        {
            await RenewCertificateAsync(cancellationToken).ConfigureAwait(false);
            _hasCheckedTrust = true;
        }
        catch (MonitorException e) when (e.Code != ErrorCode.CertificateUntrusted)
        {
            _hasCheckedTrust = true; // The monitors are down, or have another problem that the call will report.
        }
    }

    /// <returns>The monitor whose call completed first, or null if none completed in time.</returns>
    private async Task<MonitorSelector.Monitor?> WaitForFirstCompletedAsync<T>(
        Dictionary<MonitorSelector.Monitor, (IDisposable, Task<T> Answer)> pendingCalls
    )
    {
        TimeSpan delay = _lastResponder is not null ? HedgeDelay : InitialHedgeDelay;
        Task firstAnswer = Task.WhenAny(pendingCalls.Values.Select(static a => a.Answer));
        await firstAnswer
            .WaitAsync(delay, Time, CancellationToken.None)
            .ConfigureAwait(ConfigureAwaitOptions.SuppressThrowing);
        return pendingCalls.FirstOrDefault(static a => a.Value.Answer.IsCompleted).Key;
    }

    private static async Task<List<T>> ReadAllAsync<T>(
        AsyncServerStreamingCall<T> call,
        CancellationToken cancellationToken
    )
    {
        List<T> all = [];
        await foreach (T item in call.ResponseStream.ReadAllAsync(cancellationToken).ConfigureAwait(false))
        {
            all.Add(item);
        }

        return all;
    }

    private static async Task<(MonitorSelector.Monitor, AsyncServerStreamingCall<T>)> WaitForHeadersAsync<T>(
        MonitorSelector.Monitor monitor,
        AsyncServerStreamingCall<T> call
    )
    {
        await call.ResponseHeadersAsync.ConfigureAwait(false);
        return (monitor, call);
    }

    /// <summary>Throws unless a retry may succeed.</summary>
    private static void ThrowIfNotRetryable(RpcException e, CancellationToken cancellationToken)
    {
        if (e.StatusCode == StatusCode.Cancelled && cancellationToken.IsCancellationRequested)
        {
            throw new OperationCanceledException(e.Status.Detail, e, cancellationToken);
        }

        if (!IsTransient(e.StatusCode))
        {
            throw ToMonitorException(e);
        }
    }

    private void ThrowIfPastDeadline(DateTime end, RpcException? last)
    {
        if (Time.GetUtcNow().UtcDateTime >= end)
        {
            throw new MonitorException(
                StatusCode.Unavailable,
                $"no monitor was available within {_callTimeout.TotalSeconds:0.###}s (tried "
                    + $"{string.Join(", ", _ring.All.Select(static m => m.Address))}): {FormatReason(last)}",
                last
            );
        }
    }

    private static string FormatReason(RpcException? last) =>
        last is not null && RpcFailureClassifier.GetReason(last) is { Length: > 0 } reason
            ? reason
            : "no response; run 'cairn mon stat' to check that enough monitors are running";

    private static MonitorException ToMonitorException(RpcException e) => new(e.StatusCode, e.Status.Detail, e);

    private static TimeSpan GetNextBackoff(TimeSpan backoff) => backoff * 2 < MaxBackoff ? backoff * 2 : MaxBackoff;

    private static bool IsTransient(StatusCode status) =>
        status
            is StatusCode.Unavailable
                or StatusCode.DeadlineExceeded
                or StatusCode.Cancelled
                or StatusCode.Aborted
                or StatusCode.Internal
                or StatusCode.Unknown;
}
