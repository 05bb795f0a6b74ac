using Cairn.Common;
using Cairn.Configuration;
using Cairn.Maps;
using Cairn.Maps.Commands;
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
/// <remarks>
/// The session creates its parts and controls their lifetime. <see cref="MonitorSelector"/> chooses the monitor,
/// <see cref="MonitorCaller"/> makes the calls, <see cref="MapSubscription"/> receives the maps,
/// <see cref="MapHistoryVerifier"/> detects lost map history, and <see cref="IdentityMaintainer"/> keeps the
/// certificate valid.
/// </remarks>
public sealed class MonitorSession : IMonitorSession
{
    private readonly MonitorSelector _monitors;
    private readonly MonitorAddressCache? _addressCache;
    private readonly IdentityMaintainer _identityMaintainer;
    private readonly MonitorCaller _caller;
    private readonly CommandSubmitter _commands;
    private readonly MapHistoryVerifier _historyVerifier;
    private readonly MapSubscription _subscription;
    private readonly CancellationTokenSource _stopping = new();
    private Task _subscriptionTask = Task.CompletedTask;
    private Task _renewalTask = Task.CompletedTask;

    /// <param name="user">The client on whose behalf all calls are made, or null.</param>
    public MonitorSession(CairnConfig config, EntityIdentity identity, ILogger logger, GatewayUser? user = null)
        : this(MonitorAddressCache.For(config), config, identity, logger, user) { }

    /// <param name="callTimeout">
    /// The timeout for one call, including retries on other monitors (<c>rados_mon_op_timeout</c>).
    /// </param>
    public MonitorSession(
        IReadOnlyList<HostPort> monitors,
        EntityIdentity identity,
        Guid fsid,
        TimeSpan callTimeout,
        ILogger logger,
        GatewayUser? user = null
    )
        : this(monitors, addressCache: null, identity, fsid, callTimeout, logger, user) { }

    private MonitorSession(
        MonitorAddressCache cache,
        CairnConfig config,
        EntityIdentity identity,
        ILogger logger,
        GatewayUser? user
    )
        : this(
            cache.GetAddresses(),
            cache,
            identity,
            config.Fsid,
            config.GetDuration("rados_mon_op_timeout"),
            logger,
            user
        ) { }

    private MonitorSession(
        IReadOnlyList<HostPort> monitors,
        MonitorAddressCache? addressCache,
        EntityIdentity identity,
        Guid fsid,
        TimeSpan callTimeout,
        ILogger logger,
        GatewayUser? user
    )
    {
        if (monitors.Count == 0)
        {
            throw new ArgumentException("no monitor addresses are configured (mon_host)", nameof(monitors));
        }

        Time = identity.Time;
        _addressCache = addressCache;
        _monitors = new MonitorSelector(monitors, identity, user);
        _identityMaintainer = new IdentityMaintainer(identity, _monitors, logger);
        _caller = new MonitorCaller(_monitors, _identityMaintainer, callTimeout, Time);
        _commands = new CommandSubmitter(Time, static () => ByteString.CopyFrom(Guid.NewGuid().ToByteArray()));
        _historyVerifier = new MapHistoryVerifier(_caller, Time, logger);
        _subscription = new MapSubscription(
            _monitors,
            _caller,
            _historyVerifier,
            _identityMaintainer,
            addressCache,
            fsid,
            Time,
            logger
        );
    }

    /// <summary>
    /// The error that ended the subscription before the first map arrived: the monitors belong to another cluster or
    /// denied access.
    /// </summary>
    public MonitorException? Fault => _subscription.Fault;

    public TimeProvider Time { get; }

    /// <summary>A client for each monitor, for queries that a monitor can answer only about itself.</summary>
    public IEnumerable<MonitorService.MonitorServiceClient> Clients => _monitors.All.Select(static m => m.Client);

    /// <summary>Like <see cref="Clients"/>, but for calls on behalf of a user, unless that is null.</summary>
    public IEnumerable<MonitorService.MonitorServiceClient> GetClients(GatewayUser? user) =>
        _monitors.All.Select(m => new MonitorService.MonitorServiceClient(m.Channel.ForUser(user)));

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
        Invariant.Require(_subscriptionTask.IsCompleted && Fault is null, "a session can have only one subscription");

        _subscription.UpdateMonitorsAndTrustedCas(knownMap);
        _renewalTask = _identityMaintainer.StartBackgroundRenewals(_stopping.Token);
        _subscriptionTask = Task.Run(() => _subscription.RunAsync(knownMap, sink, isOsd, _stopping.Token));
    }

    /// <summary>Renews the certificate now. The session also does this automatically when renewal is due.</summary>
    /// <exception cref="MonitorException">
    /// The monitors rejected the request, or none of them could process it.
    /// </exception>
    public Task RenewCertificateAsync(CancellationToken cancellationToken) =>
        _identityMaintainer.RenewCertificateAsync(cancellationToken);

    /// <summary>
    /// Submits a command, which is applied at most once however often it has to be resent. See
    /// <see cref="ClientSessions.Begin"/> for a command that already has an ID.
    /// </summary>
    /// <returns>The result, which may be a rejection.</returns>
    /// <exception cref="MonitorException">
    /// The request was rejected, no monitor replied in time, or the monitors no longer know whether they have applied
    /// the command (<see cref="ErrorCode.OutcomeUnknown"/>).
    /// </exception>
    public Task<CommandResult> SubmitCommandAsync(Command command, CancellationToken cancellationToken) =>
        SubmitCommandAsync(command, user: null, cancellationToken);

    /// <summary>Submits a command on behalf of a user, unless that is null.</summary>
    public Task<CommandResult> SubmitCommandAsync(
        Command command,
        GatewayUser? user,
        CancellationToken cancellationToken
    )
    {
        return _commands.SubmitAsync(command, SendAsync);

        Task<CommandResult> SendAsync(Command sent) =>
            CallAsync((client, options) => client.SubmitCommandAsync(sent, options.ForUser(user)), cancellationToken);
    }

    /// <summary>Makes an idempotent call.</summary>
    /// <exception cref="MonitorException">The request was rejected, or no monitor replied in time.</exception>
    public Task<T> CallAsync<T>(
        Func<MonitorService.MonitorServiceClient, CallOptions, AsyncUnaryCall<T>> call,
        CancellationToken cancellationToken
    ) => _caller.CallAsync(call, cancellationToken);

    /// <summary>Reads a finite stream to its end. The stream may be restarted from the beginning on failure.</summary>
    /// <exception cref="MonitorException">The request was rejected, or no monitor replied in time.</exception>
    public Task<List<T>> ReadStreamAsync<T>(
        Func<MonitorService.MonitorServiceClient, CallOptions, AsyncServerStreamingCall<T>> call,
        CancellationToken cancellationToken
    ) => _caller.ReadStreamAsync(call, cancellationToken);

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
        MonitorCaller.OpenedStream<T> opened = await _caller
            .OpenStreamAsync(call, cancellationToken)
            .ConfigureAwait(false);
        return (opened.Monitor.Address, opened.Stream);
    }

    /// <summary>
    /// Returns the newest epoch known to the monitors, for callers that cannot find something in their own map.
    /// </summary>
    /// <exception cref="MonitorException">
    /// No monitor replied in time, or the monitors report that they have lost part of their map history.
    /// </exception>
    public async Task<Epoch> GetLatestEpochAsync(CancellationToken cancellationToken)
    {
        Task<MonStatReply> call = CallAsync(
            static (client, options) => client.MonStatAsync(new MonStatRequest(), options),
            cancellationToken
        );
        MonStatReply stat = await call.ConfigureAwait(false);

        await _historyVerifier.ThrowIfHistoryLostAsync(cancellationToken).ConfigureAwait(false);
        return new Epoch(stat.Epoch);
    }

    /// <inheritdoc/>
    public async Task VerifyHistoryAsync(CancellationToken cancellationToken)
    {
        // Clients also work without a quorum, and then do not wait for a leader.
        bool hasLeader = await _historyVerifier.HasLeaderAsync(cancellationToken).ConfigureAwait(false);
        if (hasLeader)
        {
            await _historyVerifier.ThrowIfHistoryLostAsync(cancellationToken).ConfigureAwait(false);
        }
    }

    public async ValueTask DisposeAsync()
    {
        await RememberMonitorsAsync().ConfigureAwait(false);
        await _stopping.CancelAsync().ConfigureAwait(false);
        await _subscriptionTask.ConfigureAwait(false);
        await _renewalTask.ConfigureAwait(false);
        _monitors.Dispose();
    }

    /// <summary>
    /// Sends subsequent calls and subscriptions to another monitor, because the current one has nothing usable.
    /// </summary>
    public void SwitchMonitor() => _monitors.SwitchToNextMonitor(_monitors.Current);

    /// <summary>Saves the current monitors' addresses for later sessions. It runs when this session closes.</summary>
    private async Task RememberMonitorsAsync()
    {
        if (_addressCache is null || !_addressCache.IsEnabled)
        {
            return;
        }

        // A running subscription has already saved the monitors that its maps list.
        if (!_subscriptionTask.IsCompleted)
        {
            return;
        }

        // Only a monitor that has already responded is asked, so that closing the session stays fast.
        MonitorSelector.Monitor? monitor = _caller.LastResponder;
        if (monitor is null || _stopping.IsCancellationRequested)
        {
            return;
        }

        try
        {
            // The hedge delay serves only as a short timeout here.
            DateTime deadline = Time.GetDeadline(MonitorCaller.HedgeDelay);
            AsyncUnaryCall<ProbeReply> probe = monitor.Client.ProbeAsync(new ProbeRequest(), deadline: deadline);
            ProbeReply reply = await probe.ConfigureAwait(false);
            if (reply.HasLeader)
            {
                _addressCache.Save(MonitorMap.FromWire(reply.Monitors));
            }
        }
        catch (RpcException)
        {
            // The saved addresses are only a hint, and the next session will ask for them again.
        }
    }
}
