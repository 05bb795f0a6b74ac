using Cairn.Maps.Auth;
using Cairn.Maps.Commands;
using Cairn.Messaging.Wire;
using Cairn.Monitor.Feeds;
using Cairn.Monitor.Raft;
using Cairn.Monitor.State;
using Cairn.Monitor.State.Secrets;
using Cairn.Security;

namespace Cairn.Monitor.Service;

/// <summary>Returns secrets to their owners.</summary>
internal sealed class SecretRpcHandler(RaftNode node, StateFeed feed)
{
    private const int MaxSealed = 8;

    public async Task<GetSecretsReply> GetAsync(
        GetSecretsRequest request,
        RpcCaller caller,
        CancellationToken cancellationToken
    )
    {
        // A deposed leader would not know that a stolen host has been locked out.
        await node.ConfirmLeadershipAsync(cancellationToken);
        (MonitorState state, string owner) = (feed.State, $"{caller.Name}");
        if (
            RpcAuthorizer.GetDenialReason(caller, state.Map, Access.Read | Access.Write, static caps =>
                caps.IsService
            ) is
            { } denial
        )
        {
            throw RpcAuthorizer.CreateDeniedException(caller, state.Map, denial);
        }

        GetSecretsReply reply = new()
        {
            Secrets = { state.Secrets.Of(owner).Values.Where(s => request.Name == "" || s.Name == request.Name) },
        };
        foreach (
            Secret held in caller.Name.IsOsd && request.Sealed.Count > 0
                ? state.Secrets.Of(SecretStore.Monitors).Values
                : []
        )
        {
            using RecoveryKey key = RecoveryKey.Parse(held.Value.ToStringUtf8(), "the monitors' state");
            reply.Unsealed.AddRange(
                request
                    .Sealed.Take(MaxSealed)
                    .Select(key.TryUnseal)
                    .OfType<Secret>()
                    .Where(secret => secret.Owner == owner && SecretHandler.HasOwner(state.Map!, secret))
            );
        }

        return reply;
    }
}
