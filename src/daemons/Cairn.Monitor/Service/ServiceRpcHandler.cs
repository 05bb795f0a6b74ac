using Cairn.Common;
using Cairn.Maps.Commands;
using Cairn.Maps.Stats;
using Cairn.Messaging.Wire;
using Cairn.Monitor.Feeds;
using Cairn.Monitor.Leadership;
using Cairn.Monitor.Raft;
using Cairn.Monitor.State.Applying;
using Cairn.Monitor.State.Services;
using Cairn.Monitor.State.Wire;
using Grpc.Core;

namespace Cairn.Monitor.Service;

/// <summary>Handles the registrations of services on the leader. See <see cref="ServiceRegistry"/>.</summary>
internal sealed class ServiceRpcHandler(
    Proposer proposer,
    StateFeed feed,
    LeaderState leaderState,
    StatusRpcHandler status
)
{
    /// <summary>Records a report. It enters the Raft log only if the registration is missing or outdated.</summary>
    /// <exception cref="RpcException">FailedPrecondition if the client has too many services or changes.</exception>
    public async Task<ServiceReply> RegisterAsync(
        EntityName client,
        ServiceReport report,
        CancellationToken cancellationToken
    )
    {
        ServiceInstance instance = ServicePolicy.Identify(client.ToString(), report.Instance);
        ServiceRegistry registry = feed.State.Services;
        if (!registry.HasRoomFor(instance))
        {
            throw CreateRefusal(ServicePolicy.DescribeLimit(instance.Entity));
        }

        ServiceCondition condition = report.Condition ?? new ServiceCondition();
        if (!instance.Equals(registry.Find(instance.Id)))
        {
            // An instance that was down must not look silent again while this change is being committed.
            leaderState.RecordServiceReport(instance.Id, condition);
            await ProposeAsync(client, new Change { ServiceStarted = instance }, cancellationToken);
        }

        leaderState.RecordServiceReport(instance.Id, condition);
        return new ServiceReply();
    }

    /// <summary>
    /// Removes a registration. The change is proposed even if there is none, because one may be waiting for its commit.
    /// </summary>
    public async Task<ServiceReply> DeregisterAsync(
        EntityName client,
        ServiceInstance claimed,
        CancellationToken cancellationToken
    )
    {
        ServiceInstance instance = ServicePolicy.Identify(client.ToString(), claimed);
        await ProposeAsync(client, new Change { ServiceStopped = instance.Id }, cancellationToken);
        return new ServiceReply();
    }

    public async Task<ListServicesReply> ListAsync(CancellationToken cancellationToken)
    {
        await status.ConfirmLeadershipAsync(cancellationToken);
        ServiceRegistry registry = feed.State.Services;
        IReadOnlyList<ServiceReport> services = leaderState.ReadStats((stats, _) => stats.Services.List(registry));
        return new ListServicesReply { Services = { services } };
    }

    private static RpcException CreateRefusal(string reason) => new(new Status(StatusCode.FailedPrecondition, reason));

    private async Task ProposeAsync(EntityName client, Change change, CancellationToken cancellationToken)
    {
        if (!leaderState.TryAdmitServiceChange(client.ToString()))
        {
            throw CreateRefusal($"the services of {client} have started and stopped too often; try again later");
        }

        ChangeResult result = await proposer.ProposeAsync(change, cancellationToken);
        if (result.Status != CommandStatus.Ok)
        {
            throw CreateRefusal(result.Message);
        }
    }
}
