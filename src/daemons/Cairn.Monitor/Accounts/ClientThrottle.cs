using System.Buffers;
using System.Collections.Concurrent;
using System.IO.Pipelines;
using Cairn.Common;
using Cairn.Daemons;
using Cairn.Linux;
using Cairn.Maps;
using Cairn.Maps.Auth;
using Cairn.Maps.Commands;
using Cairn.Messaging.DataPlane;
using Cairn.Monitor.Feeds;
using Cairn.Monitor.Service;
using Cairn.Security;
using Google.Protobuf;
using Microsoft.AspNetCore.Http;

namespace Cairn.Monitor.Accounts;

/// <summary>
/// The middleware that charges each call to its caller's <see cref="ClientAccount"/>, and delays it while that account
/// is overdrawn. A forwarded call is charged to its original caller. Monitors and administrators are exempt.
/// </summary>
/// <param name="isAdmitted">Whether a key is valid, and gives its holder any rights on the monitors.</param>
internal sealed class ClientThrottle(
    StateFeed feed,
    Func<Credential, bool> isAdmitted,
    RejectionLog rejectionLog,
    TimeProvider time
)
{
    /// <summary>A gRPC message begins with a flag byte and its length.</summary>
    private const int PrefixBytes = 5;

    /// <summary>A larger request is not parsed to find out whether it is a heartbeat.</summary>
    private const int MaxHeartbeatBytes = 256 << 10;

    /// <summary>
    /// A subscription pays for catching up. What it is sent later depends on the cluster, and not on its client.
    /// </summary>
    private static readonly TimeSpan MeteredSubscriptionTime = TimeSpan.FromSeconds(1);

    /// <summary>The number of accounts is bounded by the number of entities that have certificates.</summary>
    private readonly ConcurrentDictionary<AccountKey, ClientAccount> _accounts = [];

    public Task ServeAsync(HttpContext call, RequestDelegate serve)
    {
        ClientAccount? account = FindAccount(call);
        return account is null ? serve(call) : ServeMeteredAsync(account, call, serve);
    }

    private async Task ServeMeteredAsync(ClientAccount account, HttpContext call, RequestDelegate serve)
    {
        if (!account.IsOverdrawn)
        {
            await MeterAsync(account, call, serve);
            return;
        }

        // The unread request of a waiting call would fill the flow-control window of its connection, which the
        // forwarded calls of other clients share.
        byte[]? request = account.HasTooManyWaitingCalls ? null : await TryReadRequestAsync(call.Request.BodyReader);
        if (request is null)
        {
            GrpcClientLimiter.Reject(call);
            return;
        }

        call.Request.Body = new MemoryStream(request);
        try
        {
            await ServeInTurnAsync(account, call, request, () => MeterAsync(account, call, serve));
        }
        catch (OperationCanceledException) when (call.RequestAborted.IsCancellationRequested)
        {
            // The caller has stopped waiting, so there is nobody to reply to.
        }
    }

    private static Task ServeInTurnAsync(ClientAccount account, HttpContext call, byte[] request, Func<Task> serve)
    {
        TimeSpan cpuTimeBefore = ThreadCpuClock.Read();
        bool isHeartbeat = IsHeartbeat(call, request);
        account.ChargeCpu(ThreadCpuClock.Read() - cpuTimeBefore);

        return isHeartbeat
            ? account.ServeHeartbeatInTurnAsync(serve, call.RequestAborted)
            : account.ServeCallInTurnAsync(serve, call.RequestAborted);
    }

    private async Task MeterAsync(ClientAccount account, HttpContext call, RequestDelegate serve)
    {
        bool isSubscription =
            IsMethod(call, nameof(MonitorRpcService.SubscribeMaps)) || IsMethod(call, nameof(MonitorRpcService.Watch));
        TimeSpan meteredTime = isSubscription ? MeteredSubscriptionTime : Timeout.InfiniteTimeSpan;

        CallMeter meter = CallMeter.Start(account);
        Task serving = serve(call);
        await serving
            .WaitAsync(meteredTime, time, CancellationToken.None)
            .ConfigureAwait(ConfigureAwaitOptions.SuppressThrowing);
        meter.Stop();
        await serving;
    }

    private ClientAccount? FindAccount(HttpContext call)
    {
        // Anonymous callers have their own limits, and there are no capabilities before the first map.
        Credential? caller = LeaderGateway.FindCredential(call);
        OsdMap? map = feed.State.Map;
        if (caller is null || map is null || caller.Value.Name.Type == EntityType.Monitor)
        {
            return null;
        }

        // A revoked key has a separate account, so that its thief cannot overdraw that of the name's legitimate owner.
        AccountKey key = new(caller.Value.Name, isAdmitted(caller.Value));
        if (key.IsAdmitted && IsAdministrator(map, key.Name))
        {
            return null;
        }

        return _accounts.GetOrAdd(key, newKey => new ClientAccount(newKey.Name, rejectionLog, time));
    }

    private static bool IsAdministrator(OsdMap map, EntityName name) =>
        name.Type == EntityType.Client && MonCaps.Parse(ClientCaps.Get(map, name.ToString()).Mon).Allows(Access.All);

    private static bool IsMethod(HttpContext call, string method) =>
        call.Request.Path.Value!.EndsWith($"/{method}", StringComparison.Ordinal);

    /// <summary>Whether the request renews the lease of volumes or of operations.</summary>
    private static bool IsHeartbeat(HttpContext call, byte[] request)
    {
        bool mayBeHeartbeat = request.Length is >= PrefixBytes and <= MaxHeartbeatBytes;
        if (!mayBeHeartbeat || !IsMethod(call, nameof(MonitorRpcService.SubmitCommand)))
        {
            return false;
        }

        try
        {
            Command command = Command.Parser.ParseFrom(request.AsSpan(PrefixBytes));
            return command.Volume?.Heartbeat is not null || command.Operation?.Heartbeat is not null;
        }
        catch (InvalidProtocolBufferException)
        {
            return false; // gRPC reports the error to the caller.
        }
    }

    /// <returns>The entire request, or null if it exceeds its size limit or the caller has disconnected.</returns>
    private static async Task<byte[]?> TryReadRequestAsync(PipeReader body)
    {
        try
        {
            ReadResult read = await body.ReadAsync();
            while (!read.IsCompleted)
            {
                body.AdvanceTo(read.Buffer.Start, read.Buffer.End);
                read = await body.ReadAsync();
            }

            byte[] request = read.Buffer.ToArray();
            body.AdvanceTo(read.Buffer.End);
            return request;
        }
        catch (Exception e) when (e is IOException or OperationCanceledException)
        {
            return null;
        }
    }

    private readonly record struct AccountKey(EntityName Name, bool IsAdmitted);
}
