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
using Microsoft.AspNetCore.Http;

namespace Cairn.Monitor.Service;

/// <summary>
/// Routes a request to the current leader within a bounded time. The request runs locally if this monitor is the
/// leader, and is forwarded over gRPC otherwise.
/// </summary>
/// <remarks>
/// A forwarded request carries the original caller in its headers, so that the leader can authorize it again. These
/// headers identify the caller only if the peer is a monitor. A request is never forwarded twice: if the receiver is
/// not the leader, the first monitor looks for the leader again.
/// </remarks>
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
    public static RpcCaller GetCaller(ServerCallContext context)
    {
        Credential peer = context.GetPeerCredential();
        Credential caller = GetCredential(context);
        return new RpcCaller(caller, context.GetClaimedUser())
        {
            Forwarder = caller == peer ? null : peer,
            LoginKey = context.GetClaimedLoginKey(),
        };
    }

    /// <summary>Returns the credential of the caller that <see cref="GetCaller"/> returns.</summary>
    public static Credential GetCredential(ServerCallContext context) =>
        GetOriginalCredential(context.GetPeerCredential(), context.RequestHeaders.GetValue);

    /// <summary>Returns the original caller's credential before gRPC has the call, or null if it is anonymous.</summary>
    public static Credential? FindCredential(HttpContext call)
    {
        Credential? peer = call.FindPeerCredential();
        return peer is null ? null : GetOriginalCredential(peer.Value, name => call.Request.Headers[name]);
    }

    private static Credential GetOriginalCredential(Credential peer, Func<string, string?> getHeader)
    {
        if (peer.Name.Type != EntityType.Monitor)
        {
            return peer;
        }

        if (!EntityName.TryParse(getHeader(OnBehalfOfHeader), out EntityName originalCaller))
        {
            return peer;
        }

        uint generation = ParseOrZero<uint>(getHeader(CallerGenerationHeader));
        ulong keyId = ParseOrZero<ulong>(getHeader(CallerKeyHeader));
        return new Credential(originalCaller, generation, keyId);
    }

    /// <summary>Returns the original caller's address.</summary>
    public static string GetCallerAddress(ServerCallContext context)
    {
        bool isPeerMonitor = context.GetPeerEntity().Type == EntityType.Monitor;
        if (isPeerMonitor && IsForwarded(context))
        {
            return context.RequestHeaders.GetValue(CallerAddressHeader) ?? "";
        }

        return context.GetPeerAddress();
    }

    /// <summary>Has the leader handle a request, and retries until a leader replies or the time is up.</summary>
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
        bool isForwarded = IsForwarded(context);
        DateTime deadline = Min(context.Deadline, time.GetUtcNow().UtcDateTime + settings.ClientTimeout);
        using TimeoutSource limit = new(GetTimeUntil(deadline), time, context.CancellationToken);

        // If the time runs out, the error quotes the reason why the last attempt failed.
        string lastProblem = "no leader";
        try
        {
            while (true)
            {
                RouteAttempt<TReply> attempt = await TryRouteAsync(context, local, remote, deadline, limit.Token);
                if (attempt.IsAnswered)
                {
                    return attempt.Reply;
                }

                lastProblem = attempt.Problem ?? lastProblem;
                if (isForwarded)
                {
                    // A request is never forwarded twice. The monitor that sent it will look for the leader again.
                    throw CreateUnavailableException($"mon.{settings.Name} is not the leader");
                }

                await Task.Delay(RetryDelay, time, limit.Token);
            }
        }
        catch (TimeoutException e)
        {
            // The local handler threw this: this monitor is the leader, but no quorum has confirmed the change in time.
            throw CreateUnavailableException(e.Message);
        }
        catch (Exception e) when (!context.CancellationToken.IsCancellationRequested && IsCanceledOrTimedOut(e))
        {
            // The deadline has passed, and the caller is still waiting. Advice returns what an administrator must do
            // before there can be a leader, if that is known.
            throw CreateUnavailableException(Advice() ?? FormatNoQuorumError(lastProblem));
        }
    }

    /// <summary>
    /// Forwards a query that the leader can answer more accurately, and retries until it answers or the caller gives
    /// up. Returns null if this monitor must answer itself: it is the leader, there is no leader, the query has already
    /// been forwarded once, or the leader rejects it.
    /// </summary>
    public async Task<TReply?> TryQueryLeaderAsync<TReply>(
        ServerCallContext context,
        Func<MonitorService.MonitorServiceClient, CallOptions, AsyncUnaryCall<TReply>> remote
    )
        where TReply : class
    {
        bool isForwarded = IsForwarded(context);
        while (!isForwarded && GetRemoteLeader() is not null)
        {
            try
            {
                RouteAttempt<TReply> attempt = await TryForwardAsync(
                    context,
                    remote,
                    context.Deadline,
                    context.CancellationToken
                );
                if (attempt.IsAnswered)
                {
                    return attempt.Reply;
                }
            }
            catch (RpcException e) when (AuthorizationInterceptor.IsPeerRejection(e) || !IsTransient(e.StatusCode))
            {
                // A retry would fail in the same way, so the caller answers from this monitor's own state.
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
    public MonitorService.MonitorServiceClient GetClient(MonitorPeer peer)
    {
        GrpcChannel channel = _channels.GetOrAdd(
            peer.Address,
            static (address, identity) => GrpcChannelFactory.Create(address, identity, EntityType.Monitor),
            identity
        );
        return new MonitorService.MonitorServiceClient(channel);
    }

    /// <summary>Queries the status of another monitor.</summary>
    /// <param name="confirm">Whether the reply must come from a confirmed leader.</param>
    /// <returns>The reply, or null if there is none within one second.</returns>
    public async Task<ProbeReply?> TryProbeAsync(MonitorPeer peer, bool confirm, CancellationToken cancellationToken)
    {
        try
        {
            MonitorService.MonitorServiceClient client = GetClient(peer);
            ProbeRequest request = new() { Confirm = confirm };
            DateTime deadline = (time.GetUtcNow() + ProbeTimeout).UtcDateTime;
            return await client.ProbeAsync(request, deadline: deadline, cancellationToken: cancellationToken);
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

    /// <summary>Makes one attempt to have the leader handle a request, either here or on another monitor.</summary>
    private async Task<RouteAttempt<TReply>> TryRouteAsync<TReply>(
        ServerCallContext context,
        Func<CancellationToken, Task<TReply>> local,
        Func<MonitorService.MonitorServiceClient, CallOptions, AsyncUnaryCall<TReply>> remote,
        DateTime deadline,
        CancellationToken cancellationToken
    )
    {
        try
        {
            if (node.IsLeader)
            {
                TReply localReply = await local(cancellationToken);
                return new RouteAttempt<TReply>(IsAnswered: true, localReply);
            }

            // A request is forwarded at most once, to prevent loops. The monitor that sent it looks for the leader
            // again.
            if (IsForwarded(context))
            {
                return Unanswered<TReply>(problem: null);
            }

            return await TryForwardAsync(context, remote, deadline, cancellationToken);
        }
        catch (NotRaftLeaderException e)
        {
            return Unanswered<TReply>(e.Message);
        }
        catch (RpcException e) when (AuthorizationInterceptor.IsPeerRejection(e))
        {
            // This monitor was just removed and does not know it yet. Its callers should try another monitor rather
            // than see a permission error.
            throw CreateUnavailableException($"the leader no longer accepts requests from mon.{settings.Name}");
        }
        catch (RpcException e) when (e.StatusCode is StatusCode.Unavailable)
        {
            return Unanswered<TReply>(e.Status.Detail);
        }
    }

    /// <summary>Returns an attempt that got no reply. Its <c>Reply</c> must not be read.</summary>
    private static RouteAttempt<TReply> Unanswered<TReply>(string? problem) =>
        new(IsAnswered: false, Reply: default!, problem);

    /// <summary>
    /// Forwards a request to the leader. It is not answered if no other monitor is the leader, or if that monitor loses
    /// its leadership before it replies. This monitor cancels the call then, because a hung leader would not end it.
    /// </summary>
    private async Task<RouteAttempt<TReply>> TryForwardAsync<TReply>(
        ServerCallContext context,
        Func<MonitorService.MonitorServiceClient, CallOptions, AsyncUnaryCall<TReply>> remote,
        DateTime deadline,
        CancellationToken cancellationToken
    )
    {
        // The token is read before the leader, so that a change in between cancels the call.
        CancellationToken leaderChange = node.LeaderChangeToken;
        MonitorPeer? leader = GetRemoteLeader();
        if (leader is null)
        {
            return Unanswered<TReply>(problem: null);
        }

        using CancellationTokenSource callCancellation = CancellationTokenSource.CreateLinkedTokenSource(
            cancellationToken,
            leaderChange
        );
        try
        {
            CallOptions options = CreateForwardingOptions(context, deadline, callCancellation.Token);
            TReply reply = await remote(GetClient(leader), options);
            return new RouteAttempt<TReply>(IsAnswered: true, reply);
        }
        catch (RpcException e) when (IsCanceledByLeaderChange(e, leaderChange, cancellationToken))
        {
            return Unanswered<TReply>(problem: null);
        }
    }

    /// <summary>Whether a forwarded call was canceled by a change of leader, and not by its caller.</summary>
    private static bool IsCanceledByLeaderChange(
        RpcException e,
        CancellationToken leaderChange,
        CancellationToken callerCancellation
    )
    {
        return e.StatusCode == StatusCode.Cancelled
            && leaderChange.IsCancellationRequested
            && !callerCancellation.IsCancellationRequested;
    }

    /// <summary>Creates the options of a forwarded call, with the headers that identify the original caller.</summary>
    private static CallOptions CreateForwardingOptions(
        ServerCallContext context,
        DateTime deadline,
        CancellationToken cancellationToken
    )
    {
        Credential caller = GetCredential(context);
        Metadata headers = new()
        {
            { OnBehalfOfHeader, caller.Name.ToString() },
            { CallerGenerationHeader, caller.Generation.ToString(CultureInfo.InvariantCulture) },
            { CallerKeyHeader, caller.KeyId.ToString(CultureInfo.InvariantCulture) },
            { CallerAddressHeader, GetCallerAddress(context) },
        };
        string? userName = context.GetClaimedUser()?.ToString();
        GatewayUser? user = userName is null ? null : new GatewayUser(userName, context.GetClaimedLoginKey());
        return new CallOptions(headers, deadline, cancellationToken).ForUser(user);
    }

    /// <summary>Returns the leader, or null if there is none or it is this monitor.</summary>
    private MonitorPeer? GetRemoteLeader()
    {
        MonitorPeer? leader = node.Leader;
        return leader is not null && leader.Name != settings.Name ? leader : null;
    }

    private TimeSpan GetTimeUntil(DateTime deadline)
    {
        TimeSpan remaining = deadline - time.GetUtcNow().UtcDateTime;
        return remaining > TimeSpan.Zero ? remaining : TimeSpan.Zero;
    }

    private string FormatNoQuorumError(string lastProblem) =>
        $"no quorum: none of the {members.Members.Count} monitors responded as the leader within "
        + $"{settings.ClientTimeout.TotalSeconds:0.#} s ({lastProblem})";

    /// <summary>
    /// Whether a request claims to be forwarded. Any peer can set the header, so this grants nothing.
    /// </summary>
    private static bool IsForwarded(ServerCallContext context) =>
        context.RequestHeaders.GetValue(OnBehalfOfHeader) is not null;

    private static bool IsCanceledOrTimedOut(Exception e) =>
        e is OperationCanceledException
        || e is RpcException { StatusCode: StatusCode.Cancelled or StatusCode.DeadlineExceeded };

    private static bool IsTransient(StatusCode code) =>
        code is StatusCode.Unavailable or StatusCode.Cancelled or StatusCode.DeadlineExceeded or StatusCode.Internal;

    private static RpcException CreateUnavailableException(string message) =>
        new(new Status(StatusCode.Unavailable, message));

    private static T ParseOrZero<T>(string? text)
        where T : struct, IParsable<T> => T.TryParse(text, CultureInfo.InvariantCulture, out T value) ? value : default;

    private static DateTime Min(DateTime a, DateTime b) => a < b ? a : b;

    /// <summary>The outcome of one attempt to have the leader handle a request.</summary>
    /// <param name="Problem">Why the request was not answered, if that is known.</param>
    private readonly record struct RouteAttempt<TReply>(bool IsAnswered, TReply Reply, string? Problem = null);
}
