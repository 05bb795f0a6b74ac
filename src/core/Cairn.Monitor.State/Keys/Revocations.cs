using System.Globalization;
using System.Text.RegularExpressions;
using Cairn.Maps;
using Cairn.Maps.Commands;
using Cairn.Monitor.State.Applying;
using Cairn.Monitor.State.Daemons;
using Cairn.Monitor.State.Namespaces;
using Cairn.Monitor.State.Wire;

namespace Cairn.Monitor.State.Keys;

/// <summary>Revokes keys, on command and whenever an OSD, a monitor or a client is removed.</summary>
internal static partial class Revocations
{
    /// <summary>Every full map carries these entries. Removals may exceed the limit, since they must not fail.</summary>
    private const int EntitiesMax = 30_000;

    public static ChangeResult Revoke(Draft draft, AuthRevoke command) =>
        ObjectionToName(command.Entity) ?? ObjectionToPrograms(draft) ?? ObjectionToVoiding(draft, command.Entity, command.Confirm)
        ?? ChangeResult.Ok($"all certificates of {command.Entity} are void") with { Generation = Void(draft, command.Entity) };

    /// <summary>Revokes the certificates of an entity that leaves the cluster.</summary>
    /// <returns>A note to append to the command's message; usually empty.</returns>
    public static string OfRemoved(Draft draft, string entity)
    {
        if (draft.Rules < Rules.Operations)
        {
            return "";
        }

        if (ObjectionToPrograms(draft) is not null)
        {
            return $"; OSDs run an older program, so take its keys back after the upgrade: 'cairn auth revoke {entity}'";
        }

        Void(draft, entity);
        return "";
    }

    /// <returns>The oldest generation of the entity's certificates that is still valid.</returns>
    public static uint Void(Draft draft, string entity)
    {
        uint oldest = draft.Map.GenerationFor(entity) + 1;
        draft.Map = draft.Map with
        {
            Keys = draft.Map.Keys with
            {
                Generations = draft.Map.Keys.Generations.SetItem(entity, oldest),
                // A token can be turned into a key, so it is revoked too.
                Invitations = draft.Map.Keys.Invitations.RemoveAll(i => i.Entity == entity || i.InvitedBy == entity),
            },
        };
        if (OsdOf(entity) is { } osd && draft.Map.Osd(osd) is { Up: true } state)
        {
            if (state.UpFrom == draft.Next)
            {
                // It booted in this very entry, so nobody has seen it up.
                draft.SetOsd(osd, state with { Up = false, UpFrom = draft.Start.Osd(osd)?.UpFrom ?? Epoch.None });
            }
            else
            {
                DownHandler.MarkDown(draft, osd, state, DownCause.Stopped, "its certificate was taken back");
            }
        }

        return oldest;
    }

    public static ChangeResult? ObjectionToName(string entity) => EntityName().IsMatch(entity)
        ? null
        : ChangeResult.Invalid(ErrorCode.InvalidName, $"'{entity}' is no entity: expected mon.NAME, osd.NUMBER or client.NAME");

    public static ChangeResult? ObjectionToPrograms(Draft draft) =>
        NamespaceChecks.ObjectionToPrograms(draft, Rules.Operations, "keys that are taken back", "let every certificate in") is { } older
            ? ChangeResult.Invalid(ErrorCode.UpgradeRequired, older.Message)
            : null;

    /// <summary>
    /// A daemon drops out when its certificate is revoked. An admin who only wanted to renew it must not stop the cluster by mistake.
    /// </summary>
    public static ChangeResult? ObjectionToVoiding(Draft draft, string entity, bool isConfirmed)
    {
        if (draft.Map.Keys.Generations.Count >= EntitiesMax && !draft.Map.Keys.Generations.ContainsKey(entity))
        {
            return ChangeResult.Refused(ErrorCode.LimitExceeded, $"the keys of {EntitiesMax} entities were taken back already");
        }

        bool serves = OsdOf(entity) is { } osd ? draft.Map.IsUp(osd) : draft.Map.Monitors.Members.Any(m => $"mon.{m.Name}" == entity);
        return serves && !isConfirmed
            ? ChangeResult.Refused(
                ErrorCode.ConfirmationRequired,
                $"{entity} would drop out at once, until it is started with a new certificate: confirm that with --yes-i-really-mean-it, "
                + $"or have a new one beside the old ('cairn auth issue {entity} --keep-old')")
            : null;
    }

    /// <summary>An OSD that would accept revoked certificates must not serve.</summary>
    public static string? ObjectionToBoot(Draft draft, OsdId osd, uint rules) => !draft.Map.Keys.IsEmpty && rules < Rules.Operations
        ? $"{osd} runs an older program, which does not know that keys were taken back: install the newer one"
        : null;

    /// <summary>
    /// An OSD comes up for the first time with a program that knows the book. Its older program may have followed maps and stored them
    /// without the book, so the next incremental has to carry it again.
    /// </summary>
    public static void TellAnew(Draft draft, OsdRecord before)
    {
        if (!draft.Map.Keys.IsEmpty && before.Rules < Rules.Operations)
        {
            draft.Map = draft.Map with { Keys = draft.Map.Keys with { } };
        }
    }

    public static OsdId? OsdOf(string entity) => entity.StartsWith("osd.", StringComparison.Ordinal)
        ? new OsdId(int.Parse(entity.AsSpan("osd.".Length), CultureInfo.InvariantCulture))
        : null;

    [GeneratedRegex("^((client|mon)\\.[A-Za-z0-9_-]{1,64}|osd\\.(0|[1-9][0-9]{0,8}))\\z")]
    private static partial Regex EntityName();
}
