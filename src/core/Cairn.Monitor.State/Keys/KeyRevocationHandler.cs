using System.Globalization;
using System.Text.RegularExpressions;
using Cairn.Maps;
using Cairn.Maps.Auth;
using Cairn.Maps.Commands;
using Cairn.Monitor.State.Applying;
using Cairn.Monitor.State.Daemons;
using Cairn.Monitor.State.Namespaces;
using Cairn.Monitor.State.Secrets;
using Cairn.Monitor.State.Wire;

namespace Cairn.Monitor.State.Keys;

/// <summary>Revokes keys, on command and whenever an OSD, a monitor or a client is removed.</summary>
internal static partial class KeyRevocationHandler
{
    /// <summary>
    /// Every full map carries these entries. Removals may exceed the limit, because they must not fail.
    /// </summary>
    private const int MaxEntities = 30_000;

    public static ChangeResult Revoke(Draft draft, AuthRevoke command) =>
        ValidateEntityName(command.Entity)
        ?? ValidateRevocation(draft, command.Entity, command.Confirm)
        ?? ChangeResult.Ok($"revoked all certificates for {command.Entity}") with
        {
            Generation = RevokeCertificates(draft, command.Entity),
        };

    public static ChangeResult RevokeHost(Draft draft, HostRevoke command)
    {
        (OsdMap map, string monitor) = (draft.Map, command.Host.Replace('.', '-'));
        string[] names =
        [
            .. new[] { $"client.{command.Host}", $"mon.{monitor}" }.Where(static name =>
                EntityNamePattern().IsMatch(name) && name != ClientCaps.Administrator
            ),
        ];
        ILookup<string?, string> osds = Enumerable
            .Range(0, map.Osds.Length)
            .Where(id => map.Osds[id] is not null)
            .ToLookup(
                id => map.Crush.Tree.GetLocation(id) is [var parent, ..] ? parent.Name : null,
                static id => $"osd.{id}"
            );
        bool IsKnown(string name) =>
            map.Auth.ContainsKey(name)
            || map.Revocations.Generations.ContainsKey(name)
            || !draft.Certificates.Of(name).IsEmpty
            || map.Revocations.JoinTokens.Any(token => token.Entity == name)
            || map.Monitors.Members.Any(m => $"mon.{m.Name}" == name);
        if (!osds.Contains(command.Host) && !names.Any(IsKnown))
        {
            return ChangeResult.NotFound(ErrorCode.HostNotFound, "the host does not exist; see 'cairn host ls'");
        }

        // A monitor that another command has just revoked may still have been reachable.
        bool IsLockedOut(string name) =>
            map.Revocations.Generations.ContainsKey(name)
            && draft.Certificates.Of(name).All(c => map.Revocations.IsRevoked(name, c.Generation, c.KeyId));
        if (
            map.Monitors.FindMember(monitor) is not null
            && map.Monitors.Members.Length / 2
                >= map.Monitors.Members.Count(m =>
                    m.Name != monitor && command.ReachableMonitors.Contains(m.Name) && !IsLockedOut($"mon.{m.Name}")
                )
        )
        {
            return ChangeResult.Refused(
                ErrorCode.QuorumAtRisk,
                $"the quorum needs mon.{monitor}; first start or add other monitors, and remove those that are gone"
            );
        }

        // The host may have a key that the monitors have no record of, and the keys of OSDs that have not booted and so
        // have no location.
        string[] entities = [.. names, .. osds[command.Host], .. osds[null]];
        if (!command.Confirm)
        {
            return ChangeResult.Refused(
                ErrorCode.ConfirmationRequired,
                $"this would lock out {string.Join(", ", entities)}; pass --yes-i-really-mean-it to confirm"
            );
        }

        Array.ForEach(entities, entity => RevokeCertificates(draft, entity));
        return ChangeResult.Ok(
            $"revoked {string.Join(", ", entities)}; if the host had other keys, such as that of client.admin, revoke those too"
        );
    }

    /// <summary>Revokes the certificates of an entity that leaves the cluster, and destroys its secrets.</summary>
    public static void RevokeOnRemoval(Draft draft, string entity)
    {
        draft.Certificates = draft.Certificates.Without(entity);
        SecretHandler.RemoveAll(draft, entity);

        // A host's client may hold the keys of the OSDs that it has created but never started.
        foreach (
            OsdId osd in draft
                .Osds.Where(o => o.Value.CreatedBy == entity)
                .Select(static o => o.Key)
                .Where(o => draft.Map.GetOsd(o) is { } state && state.UpFrom < state.CreatedIn)
                .ToArray()
        )
        {
            RevokeCertificates(draft, $"{osd}");
        }

        RevokeCertificates(draft, entity);
    }

    /// <returns>The oldest generation of the entity's certificates that is still valid.</returns>
    public static uint RevokeCertificates(Draft draft, string entity)
    {
        uint oldest = draft.Map.GetNextCertGeneration(entity) + 1;
        draft.Map = draft.Map with
        {
            Revocations = draft.Map.Revocations with
            {
                Generations = draft.Map.Revocations.Generations.SetItem(entity, oldest),
                Keys = draft.Map.Revocations.Keys.Except(draft.Map.Revocations.Keys.Where(k => k.Entity == entity)),
                // A token can be exchanged for a key, so it is revoked too.
                JoinTokens = draft.Map.Revocations.JoinTokens.RemoveAll(i =>
                    i.Entity == entity || i.CreatedBy == entity || i.Via == entity
                ),
            },
        };
        if (ParseOsdEntity(entity) is { } osd && draft.Map.GetOsd(osd) is { Up: true } state)
        {
            if (state.UpFrom == draft.NextEpoch)
            {
                // The OSD booted in this same entry, so no map has shown it as up.
                draft.SetOsd(
                    osd,
                    state with
                    {
                        Up = false,
                        UpFrom = draft.PreviousMap.GetOsd(osd)?.UpFrom ?? Epoch.None,
                    }
                );
            }
            else
            {
                OsdDownHandler.MarkDown(draft, osd, state, DownCause.Stopped, "its certificate was revoked");
            }
        }

        return oldest;
    }

    public static ChangeResult? ValidateEntityName(string entity) =>
        EntityNamePattern().IsMatch(entity)
            ? null
            : ChangeResult.Invalid(
                ErrorCode.InvalidName,
                $"invalid entity name '{entity}': expected mon.NAME, osd.NUMBER or client.NAME"
            );

    /// <summary>
    /// Checks that a revocation is allowed. A daemon is disconnected when its certificate is revoked, and an
    /// administrator who only wants to renew it must not stop the cluster by mistake.
    /// </summary>
    public static ChangeResult? ValidateRevocation(Draft draft, string entity, bool isConfirmed)
    {
        if (
            draft.Map.Revocations.Generations.Count >= MaxEntities
            && !draft.Map.Revocations.Generations.ContainsKey(entity)
        )
        {
            return ChangeResult.Refused(
                ErrorCode.LimitExceeded,
                $"the revocation list is full ({MaxEntities} entities)"
            );
        }

        if (!isConfirmed && OpenVolumeGuard.List(draft, (client, _) => client == entity) is { } open)
        {
            return ChangeResult.Refused(
                ErrorCode.ConfirmationRequired,
                $"{entity} has volumes open ({open}), and I/O to them would block until a new "
                    + "certificate is installed on each of those hosts; pass --yes-i-really-mean-it to confirm, "
                    + $"or keep the old certificate valid with 'cairn auth token {entity} --keep-old'"
            );
        }

        // Several hosts may share this key, and their idle or reconnecting clients are not visible here.
        if (!isConfirmed && entity == ClientCaps.Administrator)
        {
            return ChangeResult.Refused(
                ErrorCode.ConfirmationRequired,
                $"other hosts and their NBD servers may use {entity}, and would be locked out until they get a new certificate; pass "
                    + $"--yes-i-really-mean-it to confirm, or keep the old ones valid with 'cairn auth token {entity} --keep-old'"
            );
        }

        bool isInService = ParseOsdEntity(entity) is { } osd
            ? draft.Map.IsUp(osd)
            : draft.Map.Monitors.Members.Any(m => $"mon.{m.Name}" == entity);
        return isInService && !isConfirmed
            ? ChangeResult.Refused(
                ErrorCode.ConfirmationRequired,
                $"{entity} would be disconnected immediately and stay down until it is restarted with a new certificate; pass "
                    + $"--yes-i-really-mean-it to confirm, or keep the old certificate valid with 'cairn auth issue {entity} --keep-old'"
            )
            : null;
    }

    public static OsdId? ParseOsdEntity(string entity) =>
        entity.StartsWith("osd.", StringComparison.Ordinal)
            ? new OsdId(int.Parse(entity.AsSpan("osd.".Length), CultureInfo.InvariantCulture))
            : null;

    [GeneratedRegex("^((client|mon)\\.[A-Za-z0-9_-]{1,64}|osd\\.(0|[1-9][0-9]{0,8}))\\z")]
    private static partial Regex EntityNamePattern();
}
