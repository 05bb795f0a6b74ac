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

/// <summary>The CLI's connection to the monitors.</summary>
internal sealed class MonitorConnection : IAsyncDisposable
{
    private readonly EntityIdentity _identity;
    private readonly MonitorSession _session;

    private readonly QuorumWaitReporter? _waitReporter;

    /// <param name="notice">Reports to the user which monitors a call is waiting for. May be null.</param>
    /// <param name="identity">The identity, which this object disposes. If null, it is loaded from the configuration.</param>
    public MonitorConnection(CairnConfig config, TimeProvider time, QuorumWaitReporter? notice = null, EntityIdentity? identity = null)
    {
        _waitReporter = notice;
        _identity = identity ?? EntityIdentity.Load(config.TlsDirectory, config.Entity, time: time);
        _session = new MonitorSession(config, _identity, NullLogger.Instance);
    }

    /// <summary>The identity used for calls.</summary>
    public EntityIdentity Identity => _identity;

    public TimeProvider Time => _identity.Time;

    /// <inheritdoc cref="MonitorSession.RenewCertificateAsync"/>
    public Task RenewCertificateAsync(CancellationToken cancellationToken) => _session.RenewCertificateAsync(cancellationToken);

    /// <summary>Submits a command. The caller must check the result for a rejection.</summary>
    public Task<CommandResult> SubmitAsync(Command command, CancellationToken cancellationToken) =>
        AwaitWithQuorumWarningAsync(_session.SubmitCommandAsync(command, cancellationToken));

    /// <inheritdoc cref="MonitorSession.Clients"/>
    public IEnumerable<MonitorService.MonitorServiceClient> Clients => _session.Clients;

    /// <summary>The expiry time of this client's certificate.</summary>
    public long CertificateExpiryUnixMs => _identity.ExpiresUnixMs;

    public Task<StatusReply> GetStatusAsync(CancellationToken cancellationToken) =>
        CallAsync((m, options) => m.StatusAsync(new StatusRequest(), options), cancellationToken);

    /// <summary>
    /// Gets the monitor status, preferably from a monitor that knows the leader. A monitor that is partitioned from the others would report
    /// that there is none.
    /// </summary>
    public async Task<MonStatReply> GetMonStatAsync(CancellationToken cancellationToken)
    {
        MonStatReply first = await CallAsync((m, options) => m.MonStatAsync(new MonStatRequest(), options), cancellationToken);
        foreach (MonitorService.MonitorServiceClient monitor in first.Leader.Length > 0 ? [] : Clients)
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
                cancellationToken.ThrowIfCancellationRequested(); // This monitor is down.
            }
        }

        return first;
    }

    public Task<DfReply> GetDfAsync(CancellationToken cancellationToken) =>
        CallAsync((m, options) => m.DfAsync(new DfRequest(), options), cancellationToken);

    /// <summary>Applies a change.</summary>
    /// <exception cref="CliException">The cluster rejected the command. The message gives the reason.</exception>
    public async Task<CommandResult> ExecuteCommandAsync(Command command, CancellationToken cancellationToken)
    {
        CommandResult result = await SubmitAsync(command, cancellationToken);
        return result.Status == CommandStatus.Ok ? result : throw new CliException(result.Code, result.Message);
    }

    /// <inheritdoc cref="MonitorSession.CallAsync"/>
    public Task<T> CallAsync<T>(
        Func<MonitorService.MonitorServiceClient, CallOptions, AsyncUnaryCall<T>> call, CancellationToken cancellationToken) =>
        AwaitWithQuorumWarningAsync(_session.CallAsync(call, cancellationToken));

    /// <inheritdoc cref="MonitorSession.ReadStreamAsync"/>
    public Task<List<T>> ReadStreamAsync<T>(
        Func<MonitorService.MonitorServiceClient, CallOptions, AsyncServerStreamingCall<T>> call, CancellationToken cancellationToken) =>
        AwaitWithQuorumWarningAsync(_session.ReadStreamAsync(call, cancellationToken));

    /// <inheritdoc cref="MonitorSession.OpenServerStreamAsync"/>
    public Task<(HostPort Monitor, AsyncServerStreamingCall<T> Stream)> OpenStreamAsync<T>(
        Func<MonitorService.MonitorServiceClient, CallOptions, AsyncServerStreamingCall<T>> call, CancellationToken cancellationToken) =>
        AwaitWithQuorumWarningAsync(_session.OpenServerStreamAsync(call, cancellationToken));

    public async ValueTask DisposeAsync()
    {
        await _session.DisposeAsync();
        _identity.Dispose();
    }

    private Task<T> AwaitWithQuorumWarningAsync<T>(Task<T> response) => _waitReporter?.AwaitWithQuorumWarningAsync(response) ?? response;
}
