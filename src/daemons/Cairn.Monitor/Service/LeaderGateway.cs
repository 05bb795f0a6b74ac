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
/// Gets a request to the current leader within a bounded time. It runs here if this monitor leads, and is forwarded over gRPC otherwise.
/// </summary>
internal sealed class LeaderGateway(
    RaftNode node, EntityIdentity identity, MonitorSettings settings, MemberDirectory members, TimeProvider time) : IDisposable
{
    // A monitor that forwards a request sets this header to the original caller.
    private const string OnBehalfOf = "cairn-on-behalf-of";

    // This header has the original caller's address.
    private const string AskedFrom = "cairn-asked-from";

    // This header has the generation of the caller's certificate. The leader may know of a revocation that the other monitor does not.
    private const string OfGeneration = "cairn-of-generation";

    private static readonly TimeSpan RetryPause = TimeSpan.FromMilliseconds(50);

    private static readonly TimeSpan AskTimeout = TimeSpan.FromSeconds(1);

    private readonly ConcurrentDictionary<HostPort, GrpcChannel> _channels = new();

    /// <summary>What a person has to do before there can be a leader; null: nothing that this monitor knows of.</summary>
    public Func<string?> Advice { get; set; } = static () => null;

    /// <summary>The original caller: the peer itself, or the entity whose request a monitor has forwarded.</summary>
    public static EntityName CallerOf(ServerCallContext context) => CredentialOf(context).Name;

    /// <summary>What the certificate of <see cref="CallerOf"/> says.</summary>
    public static Credential CredentialOf(ServerCallContext context)
    {
        Credential peer = context.GetPeerCredential();
        if (peer.Name.Type != EntityType.Monitor || !EntityName.TryParse(context.RequestHeaders.GetValue(OnBehalfOf), out EntityName first))
        {
            return peer;
        }

        // An older monitor sends no generation. As long as one is in the cluster, no key is revoked.
        _ = uint.TryParse(context.RequestHeaders.GetValue(OfGeneration), CultureInfo.InvariantCulture, out uint generation);
        return new Credential(first, generation);
    }

    /// <summary>The original caller's address. It is empty if an older monitor forwarded the request.</summary>
    public static string AddressOf(ServerCallContext context) =>
        context.GetPeerEntity().Type == EntityType.Monitor && context.RequestHeaders.GetValue(OnBehalfOf) is not null
            ? context.RequestHeaders.GetValue(AskedFrom) ?? ""
            : context.GetPeerAddress();

    /// <param name="local">How the leader answers.</param>
    /// <param name="remote">How to ask it.</param>
    /// <exception cref="RpcException">The leader's answer, or Unavailable: no leader in time.</exception>
    public async Task<TReply> CallAsync<TReply>(
        ServerCallContext context,
        Func<CancellationToken, Task<TReply>> local,
        Func<MonitorService.MonitorServiceClient, CallOptions, AsyncUnaryCall<TReply>> remote)
    {
        bool passedOn = context.RequestHeaders.GetValue(OnBehalfOf) is not null;
        DateTime deadline = Earlier(context.Deadline, time.GetUtcNow().UtcDateTime + settings.ClientTimeout);
        TimeSpan remaining = deadline - time.GetUtcNow().UtcDateTime;
        using TimeoutSource limit = new(remaining > TimeSpan.Zero ? remaining : TimeSpan.Zero, time, context.CancellationToken);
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

                    if (!passedOn && await TryPassOnAsync(context, deadline, limit.Token, remote) is (true, var reply))
                    {
                        return reply;
                    }
                }
                catch (NotLeadingException e)
                {
                    problem = e.Message;
                }
                catch (RpcException e) when (PeerGuard.IsRefusal(e))
                {
                    // This monitor was just removed, and does not know it yet. Its callers should try another one, and not think that they
                    // are forbidden.
                    throw new RpcException(new Status(
                        StatusCode.Unavailable, $"the leader does not listen to mon.{settings.Name} any more"));
                }
                catch (RpcException e) when (e.StatusCode is StatusCode.Unavailable)
                {
                    problem = e.Status.Detail;
                }

                if (passedOn)
                {
                    // The monitor that passed it on looks for the leader anew.
                    throw new RpcException(new Status(StatusCode.Unavailable, $"mon.{settings.Name} does not lead"));
                }

                await Task.Delay(RetryPause, time, limit.Token);
            }
        }
        catch (TimeoutException e)
        {
            throw new RpcException(new Status(StatusCode.Unavailable, e.Message));
        }
        catch (Exception e) when (!context.CancellationToken.IsCancellationRequested
            && (e is OperationCanceledException || e is RpcException { StatusCode: StatusCode.Cancelled or StatusCode.DeadlineExceeded }))
        {
            throw new RpcException(new Status(
                StatusCode.Unavailable,
                Advice() ?? $"no quorum: no leader of the {members.Members.Count} monitors answered "
                    + $"within {settings.ClientTimeout.TotalSeconds:0.#} s ({problem})"));
        }
    }

    /// <summary>
    /// Asks the leader a question that this monitor could only answer less well. Null if this monitor leads, or no answer comes at once.
    /// </summary>
    public async Task<TReply?> TryAskLeaderAsync<TReply>(
        ServerCallContext context, Func<MonitorService.MonitorServiceClient, CallOptions, AsyncUnaryCall<TReply>> remote)
        where TReply : class
    {
        if (node.IsLeader || context.RequestHeaders.GetValue(OnBehalfOf) is not null)
        {
            return null;
        }

        try
        {
            return (await TryPassOnAsync(context, time.GetUtcNow().UtcDateTime + AskTimeout, context.CancellationToken, remote)).Reply;
        }
        catch (RpcException)
        {
            return null;
        }
    }

    /// <summary>A client of another monitor.</summary>
    public MonitorService.MonitorServiceClient ClientOf(MonitorPeer peer) => new(_channels.GetOrAdd(
        peer.Address,
        static (address, identity) => GrpcChannels.Create(address, identity, EntityType.Monitor, TimeSpan.FromSeconds(1)),
        identity));

    /// <summary>What another monitor says of itself.</summary>
    /// <param name="confirm">Whether the answer must come from a confirmed leader.</param>
    /// <returns>Null: no answer within a second.</returns>
    public async Task<ProbeReply?> TryProbeAsync(MonitorPeer peer, bool confirm, CancellationToken cancellationToken)
    {
        try
        {
            return await ClientOf(peer).ProbeAsync(
                new ProbeRequest { Confirm = confirm },
                deadline: (time.GetUtcNow() + AskTimeout).UtcDateTime,
                cancellationToken: cancellationToken);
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
    /// False if no other monitor leads, or if it lost the lead before it answered. A leader that hangs would not say so itself.
    /// </returns>
    private async Task<(bool IsAnswered, TReply Reply)> TryPassOnAsync<TReply>(
        ServerCallContext context,
        DateTime deadline,
        CancellationToken cancellationToken,
        Func<MonitorService.MonitorServiceClient, CallOptions, AsyncUnaryCall<TReply>> remote)
    {
        CancellationToken reign = node.ReignToken;
        if (node.Leader is not { } leader || leader.Name == settings.Name)
        {
            return default;
        }

        using CancellationTokenSource end = CancellationTokenSource.CreateLinkedTokenSource(cancellationToken, reign);
        try
        {
            Credential caller = CredentialOf(context);
            Metadata origin = new()
            {
                { OnBehalfOf, caller.Name.ToString() },
                { OfGeneration, caller.Generation.ToString(CultureInfo.InvariantCulture) },
                { AskedFrom, AddressOf(context) },
            };
            return (true, await remote(ClientOf(leader), new CallOptions(origin, deadline, end.Token)));
        }
        catch (RpcException e)
            when (e.StatusCode == StatusCode.Cancelled && reign.IsCancellationRequested && !cancellationToken.IsCancellationRequested)
        {
            return default;
        }
    }

    private static DateTime Earlier(DateTime a, DateTime b) => a < b ? a : b;
}
