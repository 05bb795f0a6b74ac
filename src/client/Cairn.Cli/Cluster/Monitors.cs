using Cairn.Cli.Shell;
using Cairn.Configuration;
using Cairn.Maps.Commands;
using Cairn.Messaging;
using Cairn.Messaging.ControlPlane;
using Cairn.Messaging.Wire;
using Cairn.Security;
using Grpc.Core;
using Microsoft.Extensions.Logging.Abstractions;

namespace Cairn.Cli.Cluster;

/// <summary>The commands' connection to the monitors.</summary>
internal sealed class Monitors : IAsyncDisposable
{
    private readonly EntityIdentity _identity;
    private readonly MonitorSession _session;

    private readonly QuorumNotice? _notice;

    /// <param name="notice">Tells the user which monitors a call is waiting for. It may be null.</param>
    /// <param name="identity">The identity, which this object disposes. With null it is loaded from the configuration.</param>
    public Monitors(CairnConfig config, TimeProvider time, QuorumNotice? notice = null, EntityIdentity? identity = null)
    {
        _notice = notice;
        _identity = identity ?? EntityIdentity.Load(config.TlsDirectory, config.Entity, time: time);
        _session = new MonitorSession(config, _identity, NullLogger.Instance);
    }

    /// <summary>The identity that calls are made with.</summary>
    public EntityIdentity Identity => _identity;

    public TimeProvider Time => _identity.Time;

    /// <inheritdoc cref="MonitorSession.RenewAsync"/>
    public Task RenewAsync(CancellationToken cancellationToken) => _session.RenewAsync(cancellationToken);

    /// <summary>Submits a change. The caller has to check the result for a refusal.</summary>
    public Task<CommandResult> SubmitAsync(Command command, CancellationToken cancellationToken) =>
        WatchAsync(_session.SubmitAsync(command, cancellationToken));

    /// <inheritdoc cref="MonitorSession.Each"/>
    public IEnumerable<MonitorService.MonitorServiceClient> Each => _session.Each;

    /// <summary>When our own certificate expires.</summary>
    public long CertificateEndsUnixMs => _identity.EndsUnixMs;

    public Task<StatusReply> StatusAsync(CancellationToken cancellationToken) =>
        CallAsync((m, options) => m.StatusAsync(new StatusRequest(), options), cancellationToken);

    /// <summary>
    /// Finds out who leads, and prefers a monitor that knows a leader. One that is cut off from the others would say that nobody does.
    /// </summary>
    public async Task<MonStatReply> MonStatAsync(CancellationToken cancellationToken)
    {
        MonStatReply first = await CallAsync((m, options) => m.MonStatAsync(new MonStatRequest(), options), cancellationToken);
        foreach (MonitorService.MonitorServiceClient monitor in first.Leader.Length > 0 ? [] : Each)
        {
            try
            {
                MonStatReply other = await monitor.MonStatAsync(
                    new MonStatRequest(), deadline: Time.GetDeadline(TimeSpan.FromSeconds(1)), cancellationToken: cancellationToken);
                if (other.Leader.Length > 0)
                {
                    return other;
                }
            }
            catch (RpcException)
            {
                cancellationToken.ThrowIfCancellationRequested(); // That one is down.
            }
        }

        return first;
    }

    public Task<DfReply> DfAsync(CancellationToken cancellationToken) =>
        CallAsync((m, options) => m.DfAsync(new DfRequest(), options), cancellationToken);

    /// <summary>Applies a change.</summary>
    /// <exception cref="CliException">The cluster refused it; the message says why.</exception>
    public async Task<CommandResult> ApplyAsync(Command command, CancellationToken cancellationToken)
    {
        CommandResult result = await SubmitAsync(command, cancellationToken);
        return result.Status == CommandStatus.Ok ? result : throw new CliException(result.Code, result.Message);
    }

    /// <inheritdoc cref="MonitorSession.CallAsync"/>
    public Task<T> CallAsync<T>(
        Func<MonitorService.MonitorServiceClient, CallOptions, AsyncUnaryCall<T>> call, CancellationToken cancellationToken) =>
        WatchAsync(_session.CallAsync(call, cancellationToken));

    /// <inheritdoc cref="MonitorSession.ListAsync"/>
    public Task<List<T>> ListAsync<T>(
        Func<MonitorService.MonitorServiceClient, CallOptions, AsyncServerStreamingCall<T>> call, CancellationToken cancellationToken) =>
        WatchAsync(_session.ListAsync(call, cancellationToken));

    /// <inheritdoc cref="MonitorSession.OpenAsync"/>
    public Task<(HostPort Monitor, AsyncServerStreamingCall<T> Stream)> OpenAsync<T>(
        Func<MonitorService.MonitorServiceClient, CallOptions, AsyncServerStreamingCall<T>> call, CancellationToken cancellationToken) =>
        WatchAsync(_session.OpenAsync(call, cancellationToken));

    public async ValueTask DisposeAsync()
    {
        await _session.DisposeAsync();
        _identity.Dispose();
    }

    private Task<T> WatchAsync<T>(Task<T> answer) => _notice?.WatchAsync(answer) ?? answer;
}
