using Cairn.Common;
using Cairn.Maps;
using Cairn.Maps.Auth;
using Cairn.Maps.Commands;
using Cairn.Messaging.Wire;
using Cairn.Monitor.Feeds;
using Cairn.Monitor.Raft;
using Cairn.Monitor.State;
using Cairn.Monitor.State.Secrets;
using Cairn.Security;
using Google.Protobuf;
using Grpc.Core;

namespace Cairn.Monitor.Service;

/// <summary>Returns secrets to their owners, and service keys to those who may use them.</summary>
internal sealed class SecretRpcHandler(RaftNode node, StateFeed feed)
{
    private const int MaxSealedSecrets = 8;

    /// <summary>
    /// Returns the caller's secret with the requested name, or all of its secrets if the name is empty. An OSD can also
    /// send sealed (encrypted) secrets that it owns, and gets them back decrypted.
    /// </summary>
    public async Task<GetSecretsReply> GetAsync(
        GetSecretsRequest request,
        RpcCaller caller,
        CancellationToken cancellationToken
    )
    {
        // Leadership is confirmed before access is checked, because a deposed leader might not know that the caller has
        // been revoked, for example after its host was stolen.
        await node.ConfirmLeadershipAsync(cancellationToken);
        MonitorState state = feed.State;
        RequireSecretAccess(caller, state);

        string owner = $"{caller.Name}";
        if (request.OfS3Gateway)
        {
            RequireMasterKeyAccess(caller, state.Map ?? throw new NotRaftLeaderException("the cluster has no map yet"));
            owner = ClientCaps.S3Gateway;
        }

        IEnumerable<Secret> owned = state.Secrets.Of(owner).Values;
        GetSecretsReply reply = new();
        reply.Secrets.AddRange(owned.Where(secret => request.Name == "" || secret.Name == request.Name));

        if (caller.Name.IsOsd && request.Sealed.Count > 0)
        {
            reply.Unsealed.AddRange(Unseal(request, owner, state));
        }

        return reply;
    }

    /// <summary>Returns a service's key. A gateway, such as the console, can request it for a user.</summary>
    public async Task<GetServiceKeyReply> GetServiceKeyAsync(
        GetServiceKeyRequest request,
        RpcCaller caller,
        CancellationToken cancellationToken
    )
    {
        ServiceKeyOwner owner = ServiceKeyOwner.Find(request.Owner)
            ?? throw new RpcException(new Status(StatusCode.InvalidArgument, "the request does not name a service"));

        // A deposed leader could miss both a revocation and a new key.
        await node.ConfirmLeadershipAsync(cancellationToken);
        MonitorState state = feed.State;
        OsdMap map = state.Map ?? throw new NotRaftLeaderException("the cluster has no map yet");
        RequireServiceKeyAccess(caller, map, owner);

        Secret? key = state.Secrets.FindServiceKey(owner);
        IEnumerable<ByteString> retiredKeys = state.Secrets.GetRetiredServiceKeys(owner).Select(static s => s.Value);
        return new GetServiceKeyReply { Key = key?.Value ?? ByteString.Empty, RetiredKeys = { retiredKeys } };
    }

    /// <summary>Returns the reason why the caller cannot read a service's key, or null if it can.</summary>
    public static string? GetServiceKeyDenial(RpcCaller caller, OsdMap map, ServiceKeyOwner owner)
    {
        if (!owner.IsAccessibleTo(map, $"{caller.Name}"))
        {
            return $"{caller.Name} cannot access {owner.Secrets}; "
                + $"that requires the OSD capability 'allow rw pool={owner.Pool}', or the mon capability 'allow *'";
        }

        // A monitor has the key anyway. Its worker needs it to continue a backup for the operation's owner.
        if (caller.Credential.Name.Type == EntityType.Monitor)
        {
            return null;
        }

        // A service key yields credentials: S3 access keys, or those of the backup targets.
        return RpcAuthorizer.GetGrantDenial(caller, map);
    }

    private static void RequireMasterKeyAccess(RpcCaller caller, OsdMap map)
    {
        string name = $"{caller.Name}";
        bool isAdministrator = MonCaps.Parse(ClientCaps.Get(map, name).Mon).Allows(Access.All);
        if (!isAdministrator && name != ClientCaps.BackupService)
        {
            string denial = $"{name} cannot access the keys for SSE-S3; that requires the mon capability 'allow *'";
            throw RpcAuthorizer.CreateDeniedException(caller, map, denial);
        }

        RequireServiceKeyAccess(caller, map, ServiceKeyOwner.S3);
    }

    private static void RequireServiceKeyAccess(RpcCaller caller, OsdMap map, ServiceKeyOwner owner)
    {
        string? rejection = RpcAuthorizer.GetDenialReason(caller, map, Right.ValidKey);
        if (rejection is not null)
        {
            throw RpcAuthorizer.CreateDeniedException(caller, map, rejection);
        }

        string? denial = GetServiceKeyDenial(caller, map, owner);
        if (denial is not null)
        {
            throw RpcAuthorizer.CreateDeniedException(caller, map, denial);
        }
    }

    /// <summary>Repeats the authorization of the call, with a state that is known to be current.</summary>
    private static void RequireSecretAccess(RpcCaller caller, MonitorState state)
    {
        string? denial = RpcAuthorizer.GetDenialReason(caller, state.Map, Right.OwnSecrets);
        if (denial is not null)
        {
            throw RpcAuthorizer.CreateDeniedException(caller, state.Map, denial);
        }
    }

    /// <summary>
    /// Tries each recovery key that the monitors hold on the request's sealed secrets, and returns only those that
    /// belong to the caller.
    /// </summary>
    private static List<Secret> Unseal(GetSecretsRequest request, string owner, MonitorState state)
    {
        List<Secret> unsealed = [];
        foreach (Secret storedKey in state.Secrets.Of(SecretStore.Monitors).Values)
        {
            using RecoveryKey key = RecoveryKey.Parse(storedKey.Value.ToStringUtf8(), "the monitors' state");
            foreach (ByteString sealedSecret in request.Sealed.Take(MaxSealedSecrets))
            {
                Secret? secret = key.TryUnseal(sealedSecret);
                if (secret is not null && secret.Owner == owner && SecretHandler.HasOwner(state.Map!, secret))
                {
                    unsealed.Add(secret);
                }
            }
        }

        return unsealed;
    }
}
