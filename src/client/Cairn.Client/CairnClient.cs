using System.Diagnostics;
using Cairn.Client.Objecter;
using Cairn.Maps;
using Cairn.Maps.Commands;
using Cairn.Messaging.ControlPlane;
using Cairn.Messaging.DataPlane;
using Cairn.Security;
using Grpc.Core;
using Microsoft.Extensions.Logging;

namespace Cairn.Client;

/// <summary>
/// A connection to a cluster. It follows the cluster's maps, and sends operations straight to the OSDs that hold the objects. It is
/// thread-safe, and one is enough for a whole process. It connects on first use, so it can be created before the cluster is up.
/// </summary>
/// <remarks>Source: Ceph's librados, which also has a cluster handle and one I/O context for each pool.</remarks>
public sealed partial class CairnClient : IMonitorCommands, IAsyncDisposable, IDisposable
{
    private readonly ILogger _logger;
    private readonly EntityIdentity _identity;
    private readonly OsdObjecter _objecter;
    private readonly ClientMetrics _metrics;
    private readonly Lock _lock = new();
    private bool _isSubscribed;
    private bool _isDisposed;

    /// <summary>Makes a client that connects when it is first used.</summary>
    /// <param name="options">How to reach the cluster, and as whom.</param>
    /// <exception cref="CairnException">
    /// <see cref="CairnStatus.Misconfigured"/>: an option or the certificate is wrong or missing.
    /// </exception>
    /// <exception cref="PlatformNotSupportedException">This is not Linux.</exception>
    public CairnClient(CairnClientOptions options)
    {
        ArgumentNullException.ThrowIfNull(options);
        if (!OperatingSystem.IsLinux())
        {
            throw new PlatformNotSupportedException("Cairn's client runs on Linux only");
        }

        Config = options.LoadConfig();
        _identity = options.LoadIdentity(Config);
        _logger = options.LoggerFactory.CreateLogger<CairnClient>();
        Monitors = new MonitorSession(Config, _identity, _logger);
        _objecter = new OsdObjecter(
            ObjecterOptions.From(Config), new DataConnector(DataPlaneOptions.From(Config, _identity)), _logger);
        _metrics = new ClientMetrics(_objecter);
    }

    /// <summary>The id of this client in the cluster's blocklist. It is random, and new for every instance.</summary>
    public ulong Id => _objecter.ClientId;

    internal Configuration.CairnConfig Config { get; }

    /// <summary>Who this client is. Its certificate is renewed as long as the client is connected.</summary>
    internal EntityIdentity Identity => _identity;

    internal TimeProvider Time => _identity.Time;

    /// <summary>The newest map received, or null before the first one.</summary>
    internal OsdMap? NewestMap => _objecter.Map;

    /// <summary>The newest map. The client must be connected.</summary>
    internal OsdMap Map => _objecter.Map!;

    /// <summary>The session with the monitors, for calls other than <see cref="CommandAsync"/>.</summary>
    internal MonitorSession Monitors { get; private set; }

    /// <summary>Creates a client and connects it at once. This suits programs that are useless without their cluster.</summary>
    /// <param name="options">How to reach the cluster, and as whom.</param>
    /// <param name="cancellationToken">Ends the attempt.</param>
    /// <returns>The client.</returns>
    /// <exception cref="CairnException">No monitor answered in time, they refused us, or the options are wrong.</exception>
    public static async Task<CairnClient> ConnectAsync(CairnClientOptions options, CancellationToken cancellationToken = default)
    {
        CairnClient client = new(options);
        try
        {
            await client.ConnectAsync(cancellationToken).ConfigureAwait(false);
            return client;
        }
        catch
        {
            await client.DisposeAsync().ConfigureAwait(false);
            throw;
        }
    }

    /// <summary>Connects now rather than on first use. Like every method that connects, it may be called again after a failure.</summary>
    /// <param name="cancellationToken">Ends the attempt.</param>
    /// <returns>A task that completes when the client knows the cluster's map.</returns>
    /// <exception cref="CairnException">
    /// No monitor answered within <see cref="CairnClientOptions.ConnectTimeout"/>, or they refused us.
    /// </exception>
    public Task ConnectAsync(CancellationToken cancellationToken = default) =>
        _objecter.Map is null ? WaitForFirstMapAsync(cancellationToken) : Task.CompletedTask;

    /// <summary>
    /// Opens a pool by its name. Even a pool created a moment ago is found, because the client asks the monitors before it gives up.
    /// </summary>
    /// <param name="name">The pool's name.</param>
    /// <param name="cancellationToken">Ends the wait.</param>
    /// <returns>The context for reading and writing the pool's objects.</returns>
    /// <exception cref="PoolNotFoundException">There is no such pool.</exception>
    /// <exception cref="CairnException">The pool is not in this client's map, and the monitors could not be asked.</exception>
    public async Task<PoolContext> OpenPoolAsync(string name, CancellationToken cancellationToken = default)
    {
        ArgumentNullException.ThrowIfNull(name);
        await ConnectAsync(cancellationToken).ConfigureAwait(false);
        Pool? pool = Map.FindPool(name);
        if (pool is null)
        {
            await RefreshAsync(cancellationToken).ConfigureAwait(false);
            pool = Map.FindPool(name);
        }

        return pool is null
            ? throw new PoolNotFoundException($"pool '{name}' does not exist")
            : new PoolContext(_objecter, pool.Id, pool.Name, "", this);
    }

    /// <inheritdoc/>
    public async ValueTask DisposeAsync()
    {
        if (Interlocked.Exchange(ref _isDisposed, true))
        {
            return;
        }

        _metrics.Dispose();
        await Monitors.DisposeAsync().ConfigureAwait(false);
        await _objecter.DisposeAsync().ConfigureAwait(false);
        _identity.Dispose();
    }

    /// <inheritdoc/>
    public void Dispose() => DisposeAsync().AsTask().WaitForResult();

    /// <summary>Waits for a map of at least this epoch.</summary>
    internal Task<OsdMap> WaitForMapAsync(Epoch epoch, CancellationToken cancellationToken = default) =>
        _objecter.WaitForMapAsync(epoch, cancellationToken);

    /// <inheritdoc cref="IMonitorCommands.RefreshAsync"/>
    internal async Task RefreshAsync(CancellationToken cancellationToken) =>
        await WaitForMapAsync(await AskAsync(Monitors.FindNewestEpochAsync(cancellationToken)).ConfigureAwait(false), cancellationToken)
            .ConfigureAwait(false);

    Task IMonitorCommands.RefreshAsync(CancellationToken cancellationToken) => RefreshAsync(cancellationToken);

    Task<CommandResult> IMonitorCommands.CommandAsync(Command command, CancellationToken cancellationToken) =>
        CommandAsync(command, cancellationToken);

    /// <summary>Submits an administrative command to the monitors. It is retried with the same id until it is answered.</summary>
    /// <returns>The result, once this client has the map that shows it.</returns>
    /// <exception cref="CommandRefusedException">The monitors understood, and refused. Nothing was changed.</exception>
    /// <exception cref="OperationTimeoutException">No quorum within <c>rados_mon_op_timeout</c>.</exception>
    internal async Task<CommandResult> CommandAsync(Command command, CancellationToken cancellationToken = default)
    {
        await ConnectAsync(cancellationToken).ConfigureAwait(false);
        CommandResult result = await AskAsync(Monitors.SubmitAsync(command, cancellationToken), isChange: true).ConfigureAwait(false);
        if (result.Status != CommandStatus.Ok)
        {
            throw new CommandRefusedException(result);
        }

        await WaitForMapAsync(new Epoch(result.Epoch), cancellationToken).ConfigureAwait(false);
        return result;
    }

    /// <summary>Awaits an answer of the monitors.</summary>
    /// <param name="isChange">The request changes something, and may take effect even if no answer comes.</param>
    internal static async Task<T> AskAsync<T>(Task<T> answer, bool isChange = false)
    {
        try
        {
            return await answer.ConfigureAwait(false);
        }
        catch (MonitorException e) when (isChange && e.Status == StatusCode.Unavailable)
        {
            throw new OperationTimeoutException(e.Message);
        }
        catch (MonitorException e)
        {
            throw MonitorErrors.Create(e);
        }
    }

    private async Task WaitForFirstMapAsync(CancellationToken cancellationToken)
    {
        await SubscribeAsync().ConfigureAwait(false);
        TimeSpan limit = Config.GetDuration("client_mount_timeout");
        using CancellationTokenSource giveUp = CancellationTokenSource.CreateLinkedTokenSource(cancellationToken);
        Task<OsdMap> first = WaitForMapAsync(new Epoch(1), giveUp.Token);
        long started = Time.GetTimestamp();
        // Wait in short steps, to notice at once if the subscription is refused.
        while (!first.IsCompleted && Monitors.Fault is null && Time.GetElapsedTime(started) < limit)
        {
            await Task.WhenAny(first, Task.Delay(TimeSpan.FromMilliseconds(50), Time, cancellationToken)).ConfigureAwait(false);
        }

        if (!first.IsCompleted)
        {
            await giveUp.CancelAsync().ConfigureAwait(false); // Nobody will await this wait any more.
            throw Monitors.Fault is { } fault
                ? MonitorErrors.Create(fault)
                : new CairnException(
                    CairnStatus.Unreachable,
                    $"no monitor of {string.Join(", ", Config.MonitorHosts)} "
                    + $"gave a map within {limit.TotalSeconds} s (client_mount_timeout)");
        }

        await first.ConfigureAwait(false);
    }

    /// <summary>
    /// Subscribes to maps once. If the monitors have refused the subscription, it tries again: an administrator may have granted access
    /// since.
    /// </summary>
    private async Task SubscribeAsync()
    {
        MonitorSession? refused = null;
        lock (_lock)
        {
            if (_isSubscribed && Monitors.Fault is not null)
            {
                refused = Monitors;
                Monitors = new MonitorSession(Config, _identity, _logger);
                _isSubscribed = false;
            }

            if (!_isSubscribed)
            {
                _isSubscribed = true;
                Monitors.Subscribe(null, _objecter);
            }
        }

        if (refused is not null)
        {
            await refused.DisposeAsync().ConfigureAwait(false);
        }
    }
}
