using System.Text.RegularExpressions;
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

    public static ChangeResult Add(Draft draft, AuthAdd command)
    {
        ClientCaps requested = ReadCaps(command.Caps);
        if (
            (Validate(draft, command.Entity, requested) ?? VolumeGrantResolver.Resolve(draft, ref requested)) is
            { } refusal
        )
        {
            return refusal;
        }

        if (draft.Map.Auth.ContainsKey(command.Entity) || command.Entity == ClientCaps.Administrator)
        {
            return ClientCaps.Get(draft.Map, command.Entity) == requested
                ? ChangeResult.Ok($"{command.Entity} already exists")
                : ChangeResult.Exists(
                    $"{command.Entity} already exists with different capabilities; use 'cairn auth caps' to change them"
                );
        }

        return CheckCount(draft.Map.Auth.Count + 1)
            ?? CheckHashes(draft, [command.Entity])
            ?? StoreCaps(draft, command.Entity, requested, "added");
    }

    public static ChangeResult SetCaps(Draft draft, AuthCaps command)
    {
        if (
            command.Expected is not null
            && ReadCaps(command.Expected) != draft.Map.Auth.GetValueOrDefault(command.Entity)
        )
        {
            return ChangeResult.Invalid(ErrorCode.ConcurrentChange, "the client's capabilities have just changed");
        }

        ClientCaps requested = ReadCaps(command.Caps);
        return Validate(draft, command.Entity, requested)
            ?? VolumeGrantResolver.Resolve(draft, ref requested)
            ?? (command.Confirm ? null : CheckOpenVolumes(draft, command.Entity, requested))
            ?? (
                draft.Map.Auth.ContainsKey(command.Entity) || command.Entity == ClientCaps.Administrator
                    ? StoreCaps(draft, command.Entity, requested, "updated the capabilities of")
                    : ChangeResult.NotFound(
                        ErrorCode.ClientNotFound,
                        $"{command.Entity} does not exist; create it with 'cairn auth add'"
                    )
            );
    }

    public static ChangeResult GrantHosts(Draft draft, HostGrant command)
    {
        if (command.Pools.FirstOrDefault(pool => !PoolCreateHandler.IsValidName(pool)) is { } invalid)
        {
            return ChangeResult.Invalid(
                ErrorCode.InvalidName,
                $"invalid pool name '{invalid}'; specify each pool separately"
            );
        }

        static string[] Split(string caps) =>
            caps.Split([',', ';'], StringSplitOptions.TrimEntries | StringSplitOptions.RemoveEmptyEntries);
        static string Append(string caps, string[] grants) => string.Join(", ", Split(caps).Union(grants));
        string[] volumes = [.. command.Pools.Select(static pool => $"profile volumes pool={pool}")];
        string[] entities = [.. command.Hosts.Select(static host => $"client.{host}")];
        var auth = draft.Map.Auth;
        foreach (string entity in entities)
        {
            ClientCaps old = ClientCaps.Get(draft.Map, entity);
            if (!command.Add && !auth.ContainsKey(entity))
            {
                return ChangeResult.NotFound(
                    ErrorCode.ClientNotFound,
                    $"{entity} does not exist; add its host with 'cairn host add'"
                );
            }

            // The host's token would give it this client's capabilities, and revoke its keys.
            if (
                command.Add
                && !MonCaps.Parse(old.Mon).Has(Role.OsdHost)
                && Split($"{old.Mon},{old.Osd}")
                    .Any(static grant => !grant.StartsWith("profile volumes ", StringComparison.Ordinal))
            )
            {
                return ChangeResult.Exists(
                    $"{entity} already exists, and is not a host's client (see 'cairn auth get {entity}'); "
                        + "if it is meant to be, add the mon capability 'profile osd-host' to it first"
                );
            }

            ClientCaps caps = new(
                Append(old.Mon, command.Add ? ["profile osd-host", .. volumes] : volumes),
                Append(old.Osd, volumes)
            );
            if (Validate(draft, entity, caps) is { } refusal)
            {
                return refusal;
            }

            auth = auth.SetItem(entity, caps);
        }

        if (
            (CheckCount(auth.Count) ?? CheckHashes(draft, [.. entities.Where(e => !draft.Map.Auth.ContainsKey(e))])) is
            { } full
        )
        {
            return full;
        }

        draft.Map = draft.Map with { Auth = auth };
        return ChangeResult.Ok($"updated the capabilities of {CatalogView.FormatList(entities, entities.Length)}");
    }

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

        if (!command.Confirm && OpenVolumeGuard.List(draft, (client, _) => client == command.Entity) is { } open)
        {
            return ChangeResult.Refused(
                ErrorCode.ConfirmationRequired,
                $"cannot remove {command.Entity}: it has volumes open ({open}), and I/O to them would block; close them, "
                    + "or pass --yes-i-really-mean-it"
            );
        }

        if (!command.Confirm && draft.Secrets.Of(command.Entity).Count is > 0 and var secrets)
        {
            return ChangeResult.Refused(
                ErrorCode.ConfirmationRequired,
                $"removing {command.Entity} would destroy its {secrets} secret(s); pass --yes-i-really-mean-it to confirm"
            );
        }

        bool found = draft.Map.Auth.ContainsKey(command.Entity);
        ChangeResult unpublished = CatalogEditor.Run(draft, ClientCaps.Administrator, e =>
            VolumePublishHandler.UnpublishAll(e, command.Entity)
        );
        if (unpublished.Status != CommandStatus.Ok)
        {
            return unpublished;
        }

        draft.Map = draft.Map with { Auth = draft.Map.Auth.Remove(command.Entity) };

        // Certificates and tokens can exist without capabilities, and would get those of a later client with this name.
        KeyRevocationHandler.RevokeOnRemoval(draft, command.Entity);
        string note = unpublished.Message;
        return ChangeResult.Ok(found ? $"removed {command.Entity}{note}" : $"{command.Entity} does not exist{note}");
    }

    private static ChangeResult? Validate(Draft draft, string entity, ClientCaps caps)
    {
        if (!ClientNamePattern().IsMatch(entity))
        {
            return ChangeResult.Invalid(
                ErrorCode.InvalidName,
                $"invalid client name '{entity}': expected client.NAME, where NAME consists of letters, digits, '-' and '_'"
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

        if (!OsdCaps.TryParse(caps.Osd, out _, out error))
        {
            return ChangeResult.Invalid(ErrorCode.CapsInvalid, $"invalid osd capabilities '{caps.Osd}': {error}");
        }

        return entity == ClientCaps.Administrator && !mon.Allows(Access.All)
            ? ChangeResult.Refused(
                ErrorCode.Refused,
                $"{entity} must keep mon 'allow *', which it needs to manage other clients' capabilities"
            )
            : null;
    }

    private static ChangeResult? CheckOpenVolumes(Draft draft, string entity, ClientCaps requested) =>
        OpenVolumeGuard.CheckAccess(
            draft,
            draft.Map with
            {
                Auth = draft.Map.Auth.SetItem(entity, requested),
            },
            $"these capabilities replace all current ones (see 'cairn auth get {entity}')"
        );

    private static ChangeResult? CheckCount(int clients) =>
        clients > MaxClients
            ? ChangeResult.Refused(
                ErrorCode.LimitExceeded,
                $"cannot add another client: the limit of {MaxClients} clients has been reached"
            )
            : null;

    /// <summary>
    /// OSDs detect resent requests by a hash of the entity and by its client ID, which its locks reveal. A client with
    /// the same hash could make them take another's writes for duplicates.
    /// </summary>
    private static ChangeResult? CheckHashes(Draft draft, string[] added)
    {
        ILookup<uint, string> hashes = added.ToLookup(ClientPermissions.GetEntityHash);
        return
            draft
                .Map.Auth.Keys.Concat(added)
                .Append(ClientCaps.Administrator)
                .SelectMany(other => hashes[ClientPermissions.GetEntityHash(other)].Where(name => name != other))
                .FirstOrDefault()
                is { } found
            ? ChangeResult.Refused(
                ErrorCode.InvalidName,
                $"cannot add {found}: another client's name has the same hash; choose another name"
            )
            : null;
    }

    private static ChangeResult StoreCaps(Draft draft, string entity, ClientCaps caps, string verb)
    {
        draft.Map = draft.Map with { Auth = draft.Map.Auth.SetItem(entity, caps) };
        return ChangeResult.Ok($"{verb} {entity}");
    }

    private static ClientCaps ReadCaps(Capabilities? caps) => new(caps?.Mon.Trim() ?? "", caps?.Osd.Trim() ?? "");

    [GeneratedRegex("^client\\.[A-Za-z0-9_-]{1,64}\\z")]
    private static partial Regex ClientNamePattern();
}
