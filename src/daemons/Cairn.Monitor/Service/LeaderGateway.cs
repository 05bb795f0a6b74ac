using System.Collections.Concurrent;
using System.Globalization;
using Cairn.Common;
using Cairn.Configuration;
using Cairn.Daemons;
using Cairn.Messaging;
using Cairn.Messaging.ControlPlane;
using Cairn.Messaging.Wire;
using Cairn.Monitor.Hosting;
using Cairn.Monitor.Membership;
using Cairn.Monitor.Raft;
using Cairn.Security;
using Grpc.Core;
using Grpc.Net.Client;

namespace Cairn.Monitor.Service;

/// <summary>
/// Routes a request to the current leader within a bounded time. The request runs locally if this monitor is the
/// leader, and is forwarded over gRPC otherwise.
/// </summary>
internal sealed class LeaderGateway(
    ILeaderView node,
    EntityIdentity identity,
    MonitorSettings settings,
    MonitorMembership members,
    TimeProvider time
) : IDisposable
{
    // A monitor that forwards a request sets this header to the original caller.
    private const string OnBehalfOfHeader = "cairn-on-behalf-of";

    // This header contains the original caller's address.
    private const string CallerAddressHeader = "cairn-asked-from";

    // This header contains the generation of the caller's certificate. The leader may know of a revocation that the
    // forwarding monitor does not.
    private const string CallerGenerationHeader = "cairn-of-generation";

    // This header contains the ID of the caller's key.
    private const string CallerKeyHeader = "cairn-of-key";

    private static readonly TimeSpan RetryDelay = TimeSpan.FromMilliseconds(50);

    private static readonly TimeSpan ProbeTimeout = TimeSpan.FromSeconds(1);

    private readonly ConcurrentDictionary<HostPort, GrpcChannel> _channels = new();

    /// <summary>
    /// Returns what an administrator must do before there can be a leader, or null if nothing is known.
    /// </summary>
    public Func<string?> Advice { get; set; } = static () => null;

    /// <summary>
    /// Returns the original caller: the peer itself, or the entity whose request a monitor has forwarded.
    /// </summary>
    public static RpcCaller GetCaller(ServerCallContext context) =>
        new(GetCredential(context), context.GetClaimedUser());

    /// <summary>Returns the credential of the caller that <see cref="GetCaller"/> returns.</summary>
    public static Credential GetCredential(ServerCallContext context)
    {
        Credential peer = context.GetPeerCredential();
        if (
            peer.Name.Type != EntityType.Monitor
            || !EntityName.TryParse(context.RequestHeaders.GetValue(OnBehalfOfHeader), out EntityName originalCaller)
        )
        {
            return peer;
        }

        _ = uint.TryParse(
            context.RequestHeaders.GetValue(CallerGenerationHeader),
            CultureInfo.InvariantCulture,
            out uint generation
        );
        _ = ulong.TryParse(
            context.RequestHeaders.GetValue(CallerKeyHeader),
            CultureInfo.InvariantCulture,
            out ulong keyId
        );
        return new Credential(originalCaller, generation, keyId);
    }

    /// <summary>Returns the original caller's address.</summary>
    public static string GetCallerAddress(ServerCallContext context) =>
        context.GetPeerEntity().Type == EntityType.Monitor
        && context.RequestHeaders.GetValue(OnBehalfOfHeader) is not null
            ? context.RequestHeaders.GetValue(CallerAddressHeader) ?? ""
            : context.GetPeerAddress();

    /// <param name="local">Handles the request if this monitor is the leader.</param>
    /// <param name="remote">Forwards the request to the leader.</param>
    /// <exception cref="RpcException">
    /// The leader returned an error, or no leader responded in time (Unavailable).
    /// </exception>
    public async Task<TReply> RouteToLeaderAsync<TReply>(
        ServerCallContext context,
        Func<CancellationToken, Task<TReply>> local,
        Func<MonitorService.MonitorServiceClient, CallOptions, AsyncUnaryCall<TReply>> remote
    )
    {
        bool isForwarded = context.RequestHeaders.GetValue(OnBehalfOfHeader) is not null;
        DateTime deadline = Min(context.Deadline, time.GetUtcNow().UtcDateTime + settings.ClientTimeout);
        TimeSpan remaining = deadline - time.GetUtcNow().UtcDateTime;
        using TimeoutSource limit = new(
            remaining > TimeSpan.Zero ? remaining : TimeSpan.Zero,
            time,
            context.CancellationToken
        );
        string problem = "no leader";
        try
        {
            while (true)
            {
                try
                {
                    if (node.IsLeader)
                    {
                        return await local(limit.Token);
                    }

                    if (
                        !isForwarded
                        && await TryForwardAsync(context, deadline, limit.Token, remote) is (true, var reply)
                    )
                    {
                        return reply;
                    }
                }
                catch (NotRaftLeaderException e)
                {
                    problem = e.Message;
                }
                catch (RpcException e) when (PeerAuthInterceptor.IsPeerRejection(e))
                {
                    // This monitor was just removed and does not know it yet. Its callers should try another monitor
                    // rather than see a permission error.
                    throw new RpcException(
                        new Status(
                            StatusCode.Unavailable,
                            $"the leader no longer accepts requests from mon.{settings.Name}"
                        )
                    );
                }
                catch (RpcException e) when (e.StatusCode is StatusCode.Unavailable)
                {
                    problem = e.Status.Detail;
                }

                if (isForwarded)
                {
                    // The forwarding monitor will look for the leader again.
                    throw new RpcException(
                        new Status(StatusCode.Unavailable, $"mon.{settings.Name} is not the leader")
                    );
                }

                await Task.Delay(RetryDelay, time, limit.Token);
            }
        }
        catch (TimeoutException e)
        {
            throw new RpcException(new Status(StatusCode.Unavailable, e.Message));
        }
        catch (Exception e)
            when (!context.CancellationToken.IsCancellationRequested
                && (
                    e is OperationCanceledException
                    || e is RpcException { StatusCode: StatusCode.Cancelled or StatusCode.DeadlineExceeded }
                )
            )
        {
            throw new RpcException(
                new Status(
                    StatusCode.Unavailable,
                    Advice()
                        ?? $"no quorum: none of the {members.Members.Count} monitors responded as the leader within "
                            + $"{settings.ClientTimeout.TotalSeconds:0.#} s ({problem})"
                )
            );
        }
    }

    /// <summary>
    /// Forwards a query that the leader can answer more accurately, and waits for as long as the caller does and a
    /// leader is known. Returns null if this monitor is the leader, there is no leader, or the leader rejects the
    /// query.
    /// </summary>
    public async Task<TReply?> TryQueryLeaderAsync<TReply>(
        ServerCallContext context,
        Func<MonitorService.MonitorServiceClient, CallOptions, AsyncUnaryCall<TReply>> remote
    )
        where TReply : class
    {
        bool isForwarded = context.RequestHeaders.GetValue(OnBehalfOfHeader) is not null;
        while (!isForwarded && node.Leader is { } leader && leader.Name != settings.Name)
        {
            try
            {
                if (
                    await TryForwardAsync(context, context.Deadline, context.CancellationToken, remote) is
                    (true, var reply)
                )
                {
                    return reply;
                }
            }
            catch (RpcException e)
                when (PeerAuthInterceptor.IsPeerRejection(e)
                    || e.StatusCode
                        is not (
                            StatusCode.Unavailable
                            or StatusCode.Cancelled
                            or StatusCode.DeadlineExceeded
                            or StatusCode.Internal
                        )
                )
            {
                return null;
            }
            catch (RpcException)
            {
                // The leader is slow or has failed. If it has failed, Raft notices within the election timeout.
            }

            await Task.Delay(RetryDelay, time, context.CancellationToken);
        }

        return null;
    }

    /// <summary>Returns a gRPC client for another monitor.</summary>
    public MonitorService.MonitorServiceClient GetClient(MonitorPeer peer) =>
        new(
            _channels.GetOrAdd(
                peer.Address,
                static (address, identity) => GrpcChannelFactory.Create(address, identity, EntityType.Monitor),
                identity
            )
        );

    /// <summary>Queries the status of another monitor.</summary>
    /// <param name="confirm">Whether the reply must come from a confirmed leader.</param>
    /// <returns>The reply, or null if there is none within one second.</returns>
    public async Task<ProbeReply?> TryProbeAsync(MonitorPeer peer, bool confirm, CancellationToken cancellationToken)
    {
        try
        {
            return await GetClient(peer)
                .ProbeAsync(
                    new ProbeRequest { Confirm = confirm },
                    deadline: (time.GetUtcNow() + ProbeTimeout).UtcDateTime,
                    cancellationToken: cancellationToken
                );
        }
        catch (RpcException)
        {
            cancellationToken.ThrowIfCancellationRequested();
            return null;
        }
    }

    public void Dispose()
    {
        foreach (GrpcChannel channel in _channels.Values)
        {
            channel.Dispose();
        }
    }

    /// <returns>
    /// False if no other monitor is the leader, or if it lost leadership before replying. A hung leader would not
    /// report that itself.
    /// </returns>
    private async Task<(bool IsAnswered, TReply Reply)> TryForwardAsync<TReply>(
        ServerCallContext context,
        DateTime deadline,
        CancellationToken cancellationToken,
        Func<MonitorService.MonitorServiceClient, CallOptions, AsyncUnaryCall<TReply>> remote
    )
    {
        CancellationToken leaderChange = node.LeaderChangeToken;
        if (node.Leader is not { } leader || leader.Name == settings.Name)
        {
            return default;
        }

        using CancellationTokenSource end = CancellationTokenSource.CreateLinkedTokenSource(
            cancellationToken,
            leaderChange
        );
        try
        {
            Credential caller = GetCredential(context);
            Metadata origin = new()
            {
                { OnBehalfOfHeader, caller.Name.ToString() },
                { CallerGenerationHeader, caller.Generation.ToString(CultureInfo.InvariantCulture) },
                { CallerKeyHeader, caller.KeyId.ToString(CultureInfo.InvariantCulture) },
                { CallerAddressHeader, GetCallerAddress(context) },
            };
            CallOptions options = new CallOptions(origin, deadline, end.Token).ForUser(
                context.GetClaimedUser()?.ToString()
            );
            return (true, await remote(GetClient(leader), options));
        }
        catch (RpcException e)
            when (e.StatusCode == StatusCode.Cancelled
                && leaderChange.IsCancellationRequested
                && !cancellationToken.IsCancellationRequested
            )
        {
            return default;
        }
    }

    private static DateTime Min(DateTime a, DateTime b) => a < b ? a : b;
}
