using Cairn.Client.Objecter;
using Cairn.Maps;
using Cairn.Maps.Commands;
using Cairn.Messaging.ControlPlane;
using Cairn.Messaging.DataPlane;
using Cairn.Messaging.DataPlane.Loops;
using Cairn.Security;
using Grpc.Core;
using Microsoft.Extensions.Logging;

namespace Cairn.Client;

/// <summary>
/// A connection to a cluster. It tracks the cluster's maps and sends operations directly to the OSDs that store the
/// objects. It is thread-safe, and one instance is enough for an entire process. It connects on first use, so it can be
/// created before the cluster is up.
/// </summary>
/// <remarks>Source: Ceph's librados, which also has a cluster handle and one I/O context for each pool.</remarks>
public sealed partial class CairnClient : ICairnClient, IMonitorCommandClient, IDisposable
{
    /// <summary>How often a connection attempt checks whether the monitors have rejected the subscription.</summary>
    private static readonly TimeSpan FaultPollInterval = TimeSpan.FromMilliseconds(50);

    private readonly ILogger _logger;
    private readonly EntityIdentity? _identity;
    private readonly bool _ownsIdentity;
    private readonly OsdObjecter _objecter;
    private readonly ClientMetrics? _metrics;
    private readonly Lock _lock = new();
    private bool _isSubscribed;
    private bool _isHistoryVerified;
    private bool _isDisposed;

    /// <summary>Creates a client that connects on first use.</summary>
    /// <param name="options">The cluster's address and the client's identity.</param>
    /// <exception cref="CairnException">
    /// An option or the certificate is invalid or missing (<see cref="CairnStatus.Misconfigured"/>).
    /// </exception>
    /// <exception cref="PlatformNotSupportedException">The operating system is not Linux.</exception>
    public CairnClient(CairnClientOptions options)
    {
        ArgumentNullException.ThrowIfNull(options);
        if (!OperatingSystem.IsLinux())
        {
            throw new PlatformNotSupportedException("the Cairn client is supported only on Linux");
        }

        Config = options.LoadConfig();
        Entity = options.User?.Name ?? Config.Entity.ToString();
        _ownsIdentity = options.SharedIdentity is null;

        // The simulator supplies its own environment, and needs no certificate.
        if (options.Simulated is null)
        {
            _identity = options.SharedIdentity ?? options.LoadIdentity(Config);
            ClientEnvironment = CreateSystemEnvironment(_identity, options);
        }
        else
        {
            ClientEnvironment = options.Simulated;
        }

        _logger = options.LoggerFactory.CreateLogger<CairnClient>();
        Monitors = ClientEnvironment.CreateMonitorSession(Config, _logger);
        _objecter = new OsdObjecter(ObjecterOptions.From(Config), ClientEnvironment, _logger);

        // A meter is global to the process, so it would keep a simulated client alive after it is killed.
        _metrics = options.Simulated is null ? new ClientMetrics(_objecter) : null;
    }

    /// <summary>
    /// The ID of this client instance, as used in the cluster's blocklist. It is random and different for every
    /// instance.
    /// </summary>
    public ulong Id => _objecter.ClientId;

    internal Configuration.CairnConfig Config { get; }

    /// <summary>The client's identity. Its certificate is renewed for as long as the client is connected.</summary>
    internal EntityIdentity Identity =>
        _identity ?? throw new InvalidOperationException("a simulated client has no certificate");

    internal IClientEnvironment ClientEnvironment { get; }

    /// <summary>The clock that the client uses.</summary>
    public TimeProvider Time => ClientEnvironment.Time;

    /// <summary>The host name that the client reports to the monitors.</summary>
    public string HostName => ClientEnvironment.HostName;

    /// <summary>
    /// The number of object operations that have been waiting for 30 seconds or longer. It is updated once per second.
    /// </summary>
    public int StalledCount => _objecter.StalledCount;

    /// <summary>The latest map received, or null before the first one.</summary>
    internal OsdMap? LatestMap => _objecter.Map;

    /// <summary>The latest map. The client must be connected.</summary>
    internal OsdMap Map => _objecter.Map!;

    /// <summary>The session with the monitors, for calls other than <see cref="ExecuteCommandAsync"/>.</summary>
    internal IMonitorSession Monitors { get; private set; }

    /// <summary>
    /// Creates a client and connects it immediately. This suits applications that cannot work without the cluster.
    /// </summary>
    /// <param name="options">The cluster's address and the client's identity.</param>
    /// <param name="cancellationToken">Cancels the connection attempt.</param>
    /// <returns>The client.</returns>
    /// <exception cref="CairnException">
    /// No monitor responded in time, the monitors rejected the client, or the options are invalid.
    /// </exception>
    public static async Task<CairnClient> ConnectAsync(
        CairnClientOptions options,
        CancellationToken cancellationToken = default
    )
    {
        CairnClient client = new(options);
        try
        {
            await client.ConnectAsync(cancellationToken).NoContext();
            return client;
        }
        catch
        {
            await client.DisposeAsync().NoContext();
            throw;
        }
    }

    /// <summary>
    /// Connects now rather than on first use. Like every method that connects, it may be called again after a failure.
    /// </summary>
    /// <param name="cancellationToken">Cancels the connection attempt.</param>
    /// <returns>A task that completes when the client has received the cluster's map.</returns>
    /// <exception cref="CairnException">
    /// No monitor responded within <see cref="CairnClientOptions.ConnectTimeout"/>, or the monitors rejected the
    /// client.
    /// </exception>
    public Task ConnectAsync(CancellationToken cancellationToken = default)
    {
        if (_isDisposed)
        {
            return Task.FromException(new ObjectDisposedException(nameof(CairnClient)));
        }

        bool isConnected = _objecter.Map is not null;
        return isConnected ? Task.CompletedTask : WaitForFirstMapAsync(cancellationToken);
    }

    /// <summary>
    /// Opens a pool by name. A pool that was just created is found too, because the client refreshes its map before it
    /// fails.
    /// </summary>
    /// <param name="name">The pool name.</param>
    /// <param name="cancellationToken">Cancels the wait.</param>
    /// <returns>The context for reading and writing the pool's objects.</returns>
    /// <exception cref="PoolNotFoundException">The pool does not exist.</exception>
    /// <exception cref="CairnException">
    /// The pool is not in this client's map, and the monitors could not be reached.
    /// </exception>
    public async Task<PoolContext> OpenPoolAsync(string name, CancellationToken cancellationToken = default)
    {
        ArgumentNullException.ThrowIfNull(name);
        await ConnectAsync(cancellationToken).NoContext();

        // OSDs ignore a client whose monitors have lost map history, so that is checked until it has passed once.
        if (!_isHistoryVerified)
        {
            try
            {
                await Monitors.VerifyHistoryAsync(cancellationToken).NoContext();
                _isHistoryVerified = true;
            }
            catch (MonitorException e)
            {
                throw MonitorErrorTranslator.Translate(e);
            }
        }

        // The pool may be newer than the latest map that this client has.
        OsdMap map = Map;
        if (map.FindPool(name) is null)
        {
            await RefreshAsync(cancellationToken).NoContext();
            map = Map;
        }

        Pool pool = map.FindPool(name) ?? throw new PoolNotFoundException($"pool '{name}' does not exist");
        return CreatePoolContext(map, pool);
    }

    /// <inheritdoc/>
    public async ValueTask DisposeAsync()
    {
        if (Interlocked.Exchange(ref _isDisposed, true))
        {
            return;
        }

        _metrics?.Dispose();
        await Monitors.DisposeAsync().NoContext();
        await _objecter.DisposeAsync().NoContext();
        if (_ownsIdentity)
        {
            _identity?.Dispose();
        }
    }

    /// <inheritdoc/>
    public void Dispose() => DisposeAsync().AsTask().WaitForResult();

    /// <summary>Waits for a map of at least this epoch.</summary>
    internal Task<OsdMap> WaitForMapAsync(Epoch epoch, CancellationToken cancellationToken = default) =>
        _objecter.WaitForMapAsync(epoch, cancellationToken);

    /// <summary>
    /// Whether an OSD has replied with an object that was written in a later epoch than that of <see cref="Map"/>.
    /// </summary>
    internal bool IsMapBehindReplies => _objecter.NewestWriteEpoch > Map.Epoch;

    /// <summary>Waits until the map has caught up with the replies so far, or until some time has passed.</summary>
    internal async Task WaitForMapOfRepliesAsync(TimeSpan limit)
    {
        using CancellationTokenSource timeout = new(limit, Time);
        try
        {
            await WaitForMapAsync(_objecter.NewestWriteEpoch, timeout.Token).NoContext();
        }
        catch (OperationCanceledException) when (timeout.IsCancellationRequested)
        {
            // The caller continues with the map that it has.
        }
    }

    /// <inheritdoc cref="IMonitorCommandClient.RefreshAsync"/>
    internal async Task RefreshAsync(CancellationToken cancellationToken)
    {
        ObjectDisposedException.ThrowIf(_isDisposed, this);
        Epoch latest = await AwaitMonitorCallAsync(Monitors.GetLatestEpochAsync(cancellationToken)).NoContext();
        await WaitForMapAsync(latest, cancellationToken).NoContext();
    }

    Task IMonitorCommandClient.RefreshAsync(CancellationToken cancellationToken) => RefreshAsync(cancellationToken);

    Task<CommandResult> IMonitorCommandClient.SubmitCommandAsync(
        Command command,
        CancellationToken cancellationToken
    ) => ExecuteCommandAsync(command, cancellationToken);

    /// <summary>
    /// Submits an administrative command to the monitors, retrying with the same ID until there is a response.
    /// </summary>
    /// <returns>The result, once this client has the map that contains the change.</returns>
    /// <exception cref="CommandRefusedException">The monitors rejected the command. Nothing was changed.</exception>
    /// <exception cref="OperationTimeoutException">
    /// The monitors had no quorum within <c>rados_mon_op_timeout</c>.
    /// </exception>
    internal async Task<CommandResult> ExecuteCommandAsync(
        Command command,
        CancellationToken cancellationToken = default
    )
    {
        await ConnectAsync(cancellationToken).NoContext();

        Task<CommandResult> call = Monitors.SubmitCommandAsync(command, cancellationToken);
        CommandResult result = await AwaitMonitorCallAsync(call, isChange: true).NoContext();
        if (result.Status != CommandStatus.Ok)
        {
            throw new CommandRefusedException(result);
        }

        await WaitForMapAsync(new Epoch(result.Epoch), cancellationToken).NoContext();
        return result;
    }

    /// <summary>Awaits a call to the monitors and translates its errors.</summary>
    /// <param name="isChange">
    /// Whether the request is a change, which may take effect even if no response arrives.
    /// </param>
    internal static async Task<T> AwaitMonitorCallAsync<T>(Task<T> call, bool isChange = false)
    {
        try
        {
            return await call.NoContext();
        }
        catch (MonitorException e) when (isChange && e.Status == StatusCode.Unavailable)
        {
            throw new OperationTimeoutException(e.Message);
        }
        catch (MonitorException e)
        {
            throw MonitorErrorTranslator.Translate(e);
        }
    }

    /// <summary>Creates the context for a pool's default namespace.</summary>
    private PoolContext CreatePoolContext(OsdMap map, Pool pool) =>
        new(_objecter, new PoolHandle(map, pool), nspace: "", monitors: this);

    /// <summary>
    /// Subscribes to maps and waits for the first one. Fails if the monitors reject the subscription, or after
    /// <c>client_mount_timeout</c>.
    /// </summary>
    private async Task WaitForFirstMapAsync(CancellationToken cancellationToken)
    {
        await SubscribeToMapsAsync().NoContext();

        TimeSpan timeout = Config.GetDuration("client_mount_timeout");
        using CancellationTokenSource abort = CancellationTokenSource.CreateLinkedTokenSource(cancellationToken);
        Task<OsdMap> firstMap = WaitForMapAsync(new Epoch(1), abort.Token);
        long startedAt = Time.GetTimestamp();

        // A rejection does not complete the wait for the map. It only sets Monitors.Fault, so that is polled.
        // Cancellation does complete the wait, and is thrown by the last statement.
        while (!firstMap.IsCompleted && Monitors.Fault is null && Time.GetElapsedTime(startedAt) < timeout)
        {
            Task nextPoll = Task.Delay(FaultPollInterval, Time, cancellationToken).Combinable();
            await Task.WhenAny(firstMap, nextPoll).NoContext();
        }

        if (!firstMap.IsCompleted)
        {
            await abort.CancelNoContext();
            throw CreateConnectError(timeout);
        }

        // This throws if the wait was canceled or the client was disposed.
        await firstMap.NoContext();
    }

    /// <summary>Explains why no map has arrived: the subscription was rejected, or it timed out.</summary>
    private CairnException CreateConnectError(TimeSpan timeout)
    {
        MonitorException? fault = Monitors.Fault;
        if (fault is not null)
        {
            return MonitorErrorTranslator.Translate(fault);
        }

        return new CairnException(
            CairnStatus.Unreachable,
            $"timed out after {timeout.TotalSeconds} s (client_mount_timeout) waiting for a map from the monitors "
                + $"at {string.Join(", ", Config.MonitorHosts)}"
        );
    }

    /// <summary>
    /// Subscribes to maps once. If the monitors rejected the subscription, tries again, because an administrator may
    /// have granted access since.
    /// </summary>
    private async Task SubscribeToMapsAsync()
    {
        IMonitorSession? rejectedSession;
        lock (_lock)
        {
            rejectedSession = ReplaceSessionIfRejected();
            if (!_isSubscribed)
            {
                _isSubscribed = true;
                Monitors.Subscribe(knownMap: null, sink: _objecter);
            }
        }

        // Disposal is asynchronous, so it cannot happen under the lock.
        if (rejectedSession is not null)
        {
            await rejectedSession.DisposeAsync().NoContext();
        }
    }

    /// <summary>Replaces a session whose subscription the monitors rejected. The caller holds the lock.</summary>
    /// <returns>The rejected session, which the caller disposes, or null if there was no rejection.</returns>
    private IMonitorSession? ReplaceSessionIfRejected()
    {
        bool wasRejected = _isSubscribed && Monitors.Fault is not null;
        if (!wasRejected)
        {
            return null;
        }

        IMonitorSession rejectedSession = Monitors;
        Monitors = ClientEnvironment.CreateMonitorSession(Config, _logger);
        _isSubscribed = false;
        return rejectedSession;
    }

    /// <summary>Creates the environment of a client that is not simulated.</summary>
    private SystemEnvironment CreateSystemEnvironment(EntityIdentity identity, CairnClientOptions options)
    {
        // GetMap is first called after the constructor has created the objecter.
        DataPlaneOptions dataPlane = DataPlaneOptions.From(Config, identity) with
        {
            GetMap = () => _objecter.Map,
            User = options.User?.Name,
        };
        var connector = new DataConnector(dataPlane)
        {
            ChooseLoop = options.UsesAllCores ? EventLoop.GetNextClientLoop : null,
        };
        return new SystemEnvironment(connector, options.User);
    }
}
