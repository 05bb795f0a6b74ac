using System.Text.RegularExpressions;
using Cairn.Maps;
using Cairn.Maps.Auth;
using Cairn.Maps.Commands;
using Cairn.Monitor.State.Applying;
using Cairn.Monitor.State.Keys;
using Cairn.Monitor.State.Namespaces;
using Cairn.Monitor.State.Volumes;

namespace Cairn.Monitor.State.Commands;

/// <summary>
/// Handles the commands that add and remove clients and set their capabilities. Certificates are issued separately by
/// the CA; a certificate without an entry here grants no access.
/// </summary>
internal static partial class AuthHandler
{
    // The number of clients is limited because every full map carries the list.
    private const int MaxClients = 10_000;

    public const int MaxCapsLength = 1024;

    /// <summary>Adds a client. It is not an error if the client already exists with the same capabilities.</summary>
    public static ChangeResult Add(Draft draft, AuthAdd command)
    {
        // The validation also rewrites requested, so that its per-volume grants refer to volume IDs.
        ClientCaps requested = ReadCaps(command.Caps);
        ChangeResult? refusal = ValidateAndBindVolumeIds(draft, command.Entity, ref requested);
        if (refusal is not null)
        {
            return refusal;
        }

        if (ClientExists(draft, command.Entity))
        {
            if (ClientCaps.Get(draft.Map, command.Entity) == requested)
            {
                return ChangeResult.Ok($"{command.Entity} already exists");
            }

            return ChangeResult.Exists(
                $"{command.Entity} already exists with different capabilities; use 'cairn auth caps' to change them"
            );
        }

        // OSDs detect resent requests by a hash of the client's name, so no two names may have the same hash.
        refusal = CheckCount(draft.Map.Auth.Count + 1) ?? CheckHashes(draft, [command.Entity]);
        if (refusal is not null)
        {
            return refusal;
        }

        StoreCaps(draft, command.Entity, requested);
        return ChangeResult.Ok($"added {command.Entity}");
    }

    /// <summary>
    /// Replaces the capabilities of a client. If the command has expected capabilities, the client must still have
    /// those. Taking away access to an open volume needs a confirmation.
    /// </summary>
    public static ChangeResult SetCaps(Draft draft, AuthCaps command)
    {
        ClientCaps? current = draft.Map.Auth.GetValueOrDefault(command.Entity);
        if (command.Expected is not null && ReadCaps(command.Expected) != current)
        {
            return ChangeResult.Invalid(ErrorCode.ConcurrentChange, "the client's capabilities have just changed");
        }

        ClientCaps requested = ReadCaps(command.Caps);
        ChangeResult? refusal = ValidateAndBindVolumeIds(draft, command.Entity, ref requested);
        if (refusal is not null)
        {
            return refusal;
        }

        if (!command.Confirm)
        {
            refusal = CheckOpenVolumes(draft, command.Entity, requested);
            if (refusal is not null)
            {
                return refusal;
            }
        }

        if (!ClientExists(draft, command.Entity))
        {
            return ChangeResult.NotFound(
                ErrorCode.ClientNotFound,
                $"{command.Entity} does not exist; create it with 'cairn auth add'"
            );
        }

        StoreCaps(draft, command.Entity, requested);
        return ChangeResult.Ok($"updated the capabilities of {command.Entity}");
    }

    /// <summary>
    /// Allows the clients of some hosts to use the volumes of some pools. If the command adds the hosts, it also allows
    /// them to run OSDs, and creates the clients that are missing. Either all clients are changed, or none.
    /// </summary>
    public static ChangeResult GrantHosts(Draft draft, HostGrant command)
    {
        ChangeResult? invalidPools = ValidatePoolNames(command);
        if (invalidPools is not null)
        {
            return invalidPools;
        }

        string[] entities = [.. command.Hosts.Select(static host => $"client.{host}")];
        return GrantToAllOrNone(draft, command, entities);
    }

    /// <summary>Adds the command's grants to the capabilities of each client, unless any of them is refused.</summary>
    private static ChangeResult GrantToAllOrNone(Draft draft, HostGrant command, string[] entities)
    {
        // The changes are collected in a copy, which is stored only if all of them are accepted.
        var auth = draft.Map.Auth;
        foreach (string entity in entities)
        {
            ClientCaps oldCaps = ClientCaps.Get(draft.Map, entity);
            ChangeResult? unsuitable = CheckGrantee(draft, command, entity, oldCaps);
            if (unsuitable is not null)
            {
                return unsuitable;
            }

            ClientCaps newCaps = AddHostGrants(oldCaps, command);
            ChangeResult? invalid = Validate(draft, entity, newCaps);
            if (invalid is not null)
            {
                return invalid;
            }

            auth = auth.SetItem(entity, newCaps);
        }

        string[] newEntities = [.. entities.Where(entity => !draft.Map.Auth.ContainsKey(entity))];
        ChangeResult? refusal = CheckCount(auth.Count) ?? CheckHashes(draft, newEntities);
        if (refusal is not null)
        {
            return refusal;
        }

        draft.Map = draft.Map with { Auth = auth };
        return ChangeResult.Ok($"updated the capabilities of {CatalogView.FormatList(entities, entities.Length)}");
    }

    /// <summary>
    /// Refuses a client that cannot become a host if hosts are being added, or else one that is missing.
    /// </summary>
    private static ChangeResult? CheckGrantee(Draft draft, HostGrant command, string entity, ClientCaps caps) =>
        command.Add ? CheckCanBecomeHost(entity, caps) : CheckHostExists(draft, entity);

    /// <summary>
    /// Removes a client together with its publications, certificates, tokens and secrets. It is not an error if the
    /// client does not exist.
    /// </summary>
    public static ChangeResult Remove(Draft draft, AuthRemove command)
    {
        if (command.Entity == ClientCaps.Administrator)
        {
            return ChangeResult.Refused(
                ErrorCode.Refused,
                $"cannot remove {command.Entity}: it is needed to manage other clients' capabilities"
            );
        }

        // The argument is not repeated in the message, because it may be a token.
        if (!ClientNamePattern().IsMatch(command.Entity))
        {
            return ChangeResult.Invalid(
                ErrorCode.InvalidName,
                "invalid client name: expected client.NAME; to revoke a token, see 'cairn auth revoke --help'"
            );
        }

        long? since = command.HasStolenSinceUnixMs ? command.StolenSinceUnixMs : null;
        StolenKeys stolen = new(command.Entity, KeyId: null, since);
        DerivedCredentials derived = DerivedCredentials.Find(draft, stolen);
        ChangeResult? refusal = command.Confirm ? null : CheckUnconfirmedRemoval(draft, command.Entity);
        refusal = derived.Check(stolen, command.Confirm, refusal);
        if (refusal is not null)
        {
            return refusal;
        }

        return RemoveClient(draft, command.Entity, derived);
    }

    /// <summary>Unpublishes a client's volumes and, if that succeeds, removes its capabilities and keys.</summary>
    private static ChangeResult RemoveClient(Draft draft, string entity, DerivedCredentials derived)
    {
        bool existed = draft.Map.Auth.ContainsKey(entity);
        ChangeResult unpublished = CatalogEditor.Run(draft, ClientCaps.Administrator, editor =>
            VolumePublishHandler.UnpublishAll(editor, entity)
        );
        if (unpublished.Status != CommandStatus.Ok)
        {
            return unpublished;
        }

        draft.Map = draft.Map with { Auth = draft.Map.Auth.Remove(entity) };
        draft.DiskAllowances = draft.DiskAllowances.Without(entity["client.".Length..]);

        // Certificates and tokens can exist without capabilities, and would get those of a later client with this name.
        KeyRevocationHandler.RevokeOnRemoval(draft, entity);
        string alsoRevoked = derived.Revoke();

        // The message of the unpublishing is empty if nothing was published.
        string outcome = existed ? $"removed {entity}" : $"{entity} does not exist";
        return ChangeResult.Ok(outcome + unpublished.Message + alsoRevoked);
    }

    /// <summary>
    /// Returns the capabilities with access to the volumes of the command's pools and, if the command adds hosts, with
    /// permission to run OSDs.
    /// </summary>
    private static ClientCaps AddHostGrants(ClientCaps caps, HostGrant command)
    {
        string[] volumeGrants = [.. command.Pools.Select(static pool => $"profile volumes pool={pool}")];
        string[] monGrants = command.Add ? ["profile osd-host", .. volumeGrants] : volumeGrants;
        return new ClientCaps(AppendGrants(caps.Mon, monGrants), AppendGrants(caps.Osd, volumeGrants));
    }

    private static ChangeResult? ValidatePoolNames(HostGrant command)
    {
        string? invalidPool = command.Pools.FirstOrDefault(pool => !PoolCreateHandler.IsValidName(pool));
        if (invalidPool is not null)
        {
            return ChangeResult.Invalid(
                ErrorCode.InvalidName,
                $"invalid pool name '{invalidPool}'; specify each pool separately"
            );
        }

        return null;
    }

    /// <summary>Refuses to remove a client that has open volumes or secrets.</summary>
    private static ChangeResult? CheckUnconfirmedRemoval(Draft draft, string entity)
    {
        string? openVolumes = OpenVolumeGuard.List(draft, isAffected: (client, _) => client == entity);
        if (openVolumes is not null)
        {
            return ChangeResult.Refused(
                ErrorCode.ConfirmationRequired,
                $"cannot remove {entity}: it has volumes open ({openVolumes}), and I/O to them would block; "
                    + "close them, or pass --yes-i-really-mean-it"
            );
        }

        int secretCount = draft.Secrets.Of(entity).Count;
        if (secretCount > 0)
        {
            return ChangeResult.Refused(
                ErrorCode.ConfirmationRequired,
                $"removing {entity} would destroy its {secretCount} secret(s); pass --yes-i-really-mean-it to confirm"
            );
        }

        return null;
    }

    /// <summary>Refuses a grant to a host that has no client.</summary>
    private static ChangeResult? CheckHostExists(Draft draft, string entity)
    {
        if (draft.Map.Auth.ContainsKey(entity))
        {
            return null;
        }

        return ChangeResult.NotFound(
            ErrorCode.ClientNotFound,
            $"{entity} does not exist; add its host with 'cairn host add'"
        );
    }

    /// <summary>
    /// Refuses to add a host whose name belongs to an unrelated client. The host's token would give the host that
    /// client's capabilities, and revoke that client's keys.
    /// </summary>
    private static ChangeResult? CheckCanBecomeHost(string entity, ClientCaps caps)
    {
        if (CouldBelongToHost(caps))
        {
            return null;
        }

        return ChangeResult.Exists(
            $"{entity} already exists, and is not a host's client (see 'cairn auth get {entity}'); "
                + "if it is meant to be, add the mon capability 'profile osd-host' to it first"
        );
    }

    /// <summary>Whether the client exists. The administrator exists even without an entry in the map.</summary>
    private static bool ClientExists(Draft draft, string entity) =>
        draft.Map.Auth.ContainsKey(entity) || entity == ClientCaps.Administrator;

    /// <summary>Whether the capabilities are those of an OSD host, or consist of nothing but volume grants.</summary>
    private static bool CouldBelongToHost(ClientCaps caps)
    {
        if (MonCaps.Parse(caps.Mon).Has(Role.OsdHost))
        {
            return true;
        }

        string[] grants = SplitGrants($"{caps.Mon},{caps.Osd}");
        return grants.All(static grant => grant.StartsWith("profile volumes ", StringComparison.Ordinal));
    }

    private static string[] SplitGrants(string caps) =>
        caps.Split([',', ';'], StringSplitOptions.TrimEntries | StringSplitOptions.RemoveEmptyEntries);

    private static string AppendGrants(string caps, string[] grants) =>
        string.Join(", ", SplitGrants(caps).Union(grants));

    /// <summary>Validates the capabilities, and then binds their per-volume grants to volume IDs.</summary>
    /// <returns>The refusal, or null if <paramref name="caps"/> has been resolved.</returns>
    private static ChangeResult? ValidateAndBindVolumeIds(Draft draft, string entity, ref ClientCaps caps)
    {
        ChangeResult? refusal = Validate(draft, entity, caps);
        if (refusal is not null)
        {
            return refusal;
        }

        return VolumeGrantResolver.Resolve(draft, ref caps);
    }

    /// <summary>
    /// Returns the name of an empty restriction, or null. A client of release 0.1 can keep an empty namespace, which
    /// confines it to the default namespace.
    /// </summary>
    private static string? FindForbiddenEmptyRestriction(Draft draft, string entity, OsdCaps requested)
    {
        const string Namespace = "namespace";

        OsdCaps present = OsdCaps.Parse(ClientCaps.Get(draft.Map, entity).Osd);
        bool canKeepNamespace = present.EmptyRestrictions.Contains(Namespace);
        return requested.EmptyRestrictions.FirstOrDefault(name => name != Namespace || !canKeepNamespace);
    }

    /// <summary>Returns the refusal if a client's name or capabilities are invalid, or null.</summary>
    private static ChangeResult? Validate(Draft draft, string entity, ClientCaps caps)
    {
        if (!ClientNamePattern().IsMatch(entity))
        {
            return ChangeResult.Invalid(
                ErrorCode.InvalidName,
                $"invalid client name '{entity}': "
                    + "expected client.NAME, where NAME consists of letters, digits, '-' and '_'"
            );
        }

        if (caps.Mon.Length > MaxCapsLength || caps.Osd.Length > MaxCapsLength)
        {
            return ChangeResult.Invalid(
                ErrorCode.CapsInvalid,
                $"capabilities must not be longer than {MaxCapsLength} characters"
            );
        }

        if (!MonCaps.TryParse(caps.Mon, out MonCaps mon, out string error))
        {
            return ChangeResult.Invalid(ErrorCode.CapsInvalid, $"invalid mon capabilities '{caps.Mon}': {error}");
        }

        if (!OsdCaps.TryParse(caps.Osd, out OsdCaps osd, out error))
        {
            return ChangeResult.Invalid(ErrorCode.CapsInvalid, $"invalid osd capabilities '{caps.Osd}': {error}");
        }

        const Role NewerRoles = Role.GatewayAdmin | Role.MonitorBackup | Role.Service | Role.OsdProvisioner;
        if (draft.IsFromRelease01 && mon.Has(NewerRoles))
        {
            return ChangeResult.Invalid(ErrorCode.CapsInvalid, $"release 0.1 does not know a profile in '{caps.Mon}'");
        }

        // An unset shell variable must not grant a whole pool.
        string? emptyRestriction = FindForbiddenEmptyRestriction(draft, entity, osd);
        if (emptyRestriction is not null && !draft.IsFromRelease01)
        {
            return ChangeResult.Invalid(
                ErrorCode.CapsInvalid,
                $"invalid osd capabilities \"{caps.Osd}\": the value of {emptyRestriction} is empty"
            );
        }

        if (entity == ClientCaps.Administrator && !mon.Allows(Access.All))
        {
            return ChangeResult.Refused(
                ErrorCode.Refused,
                $"{entity} must keep mon 'allow *', which it needs to manage other clients' capabilities"
            );
        }

        return null;
    }

    private static ChangeResult? CheckOpenVolumes(Draft draft, string entity, ClientCaps requested)
    {
        OsdMap next = draft.Map with { Auth = draft.Map.Auth.SetItem(entity, requested) };
        string cause = $"these capabilities replace all current ones (see 'cairn auth get {entity}')";
        return OpenVolumeGuard.CheckAccess(draft, next, cause);
    }

    private static ChangeResult? CheckCount(int clients)
    {
        if (clients <= MaxClients)
        {
            return null;
        }

        return ChangeResult.Refused(
            ErrorCode.LimitExceeded,
            $"cannot add another client: the limit of {MaxClients} clients has been reached"
        );
    }

    /// <summary>
    /// Refuses a new client whose name has the same hash as another client's. OSDs detect resent requests by a hash of
    /// the entity and by its client ID, which its locks reveal. A client with the same hash could therefore make the
    /// OSDs treat the other client's writes as duplicates.
    /// </summary>
    private static ChangeResult? CheckHashes(Draft draft, string[] added)
    {
        ILookup<uint, string> addedByHash = added.ToLookup(ClientPermissions.GetEntityHash);
        IEnumerable<string> allClients = draft.Map.Auth.Keys.Concat(added).Append(ClientCaps.Administrator);
        foreach (string client in allClients)
        {
            uint hash = ClientPermissions.GetEntityHash(client);
            string? colliding = addedByHash[hash].FirstOrDefault(name => name != client);
            if (colliding is not null)
            {
                return ChangeResult.Refused(
                    ErrorCode.InvalidName,
                    $"cannot add {colliding}: another client's name has the same hash; choose another name"
                );
            }
        }

        return null;
    }

    private static void StoreCaps(Draft draft, string entity, ClientCaps caps) =>
        draft.Map = draft.Map with { Auth = draft.Map.Auth.SetItem(entity, caps) };

    private static ClientCaps ReadCaps(Capabilities? caps) => new(caps?.Mon.Trim() ?? "", caps?.Osd.Trim() ?? "");

    [GeneratedRegex("^client\\.[A-Za-z0-9_-]{1,64}\\z")]
    private static partial Regex ClientNamePattern();
}
