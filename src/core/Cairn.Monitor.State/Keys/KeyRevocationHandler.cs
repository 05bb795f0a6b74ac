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
    /// <summary>Every full map carries these entries. Removals may exceed the limit, because they must not fail.</summary>
    private const int MaxEntities = 30_000;

    public static ChangeResult Revoke(Draft draft, AuthRevoke command) =>
        ValidateEntityName(command.Entity) ?? CheckFeatureSupport(draft) ?? ValidateRevocation(draft, command.Entity, command.Confirm)
        ?? ChangeResult.Ok(
            $"revoked all certificates for {command.Entity}") with { Generation = RevokeCertificates(draft, command.Entity) };

    public static ChangeResult RevokeHost(Draft draft, HostRevoke command)
    {
        if (draft.FeatureLevel < FeatureGates.Encryption || CheckFeatureSupport(draft) is not null)
        {
            return ChangeResult.Invalid(
                ErrorCode.UpgradeRequired, "some daemons run an older release; revoke each of the host's keys with 'cairn auth revoke'");
        }

        (OsdMap map, string monitor) = (draft.Map, command.Host.Replace('.', '-'));
        string[] names = [.. new[] { $"client.{command.Host}", $"mon.{monitor}" }
            .Where(static name => EntityNamePattern().IsMatch(name) && name != ClientCaps.Administrator)];
        ILookup<string?, string> osds = Enumerable.Range(0, map.Osds.Length).Where(id => map.Osds[id] is not null)
            .ToLookup(id => map.Crush.Tree.GetLocation(id) is [var parent, ..] ? parent.Name : null, static id => $"osd.{id}");
        bool IsKnown(string name) => map.Auth.ContainsKey(name) || map.Revocations.Generations.ContainsKey(name)
            || !draft.Certificates.Of(name).IsEmpty || map.Revocations.JoinTokens.Any(token => token.Entity == name)
            || map.Monitors.Members.Any(m => $"mon.{m.Name}" == name);
        if (!osds.Contains(command.Host) && !names.Any(IsKnown))
        {
            return ChangeResult.NotFound(ErrorCode.HostNotFound, "the host does not exist; see 'cairn host ls'");
        }

        // A monitor that another command has just revoked may still have been reachable.
        bool IsLockedOut(string name) => map.Revocations.Generations.ContainsKey(name)
            && draft.Certificates.Of(name).All(c => map.Revocations.IsRevoked(name, c.Generation, c.KeyId));
        if (map.Monitors.FindMember(monitor) is not null && map.Monitors.Members.Length / 2 >= map.Monitors.Members.Count(
            m => m.Name != monitor && command.ReachableMonitors.Contains(m.Name) && !IsLockedOut($"mon.{m.Name}")))
        {
            return ChangeResult.Refused(
                ErrorCode.QuorumAtRisk,
                $"the quorum needs mon.{monitor}; first start or add other monitors, and remove those that are gone");
        }

        // The host may have a key that the monitors have no record of, and the keys of OSDs that have not booted and so have no location.
        string[] entities = [.. names, .. osds[command.Host], .. osds[null]];
        if (!command.Confirm)
        {
            return ChangeResult.Refused(
                ErrorCode.ConfirmationRequired,
                $"this would lock out {string.Join(", ", entities)}; pass --yes-i-really-mean-it to confirm");
        }

        Array.ForEach(entities, entity => RevokeCertificates(draft, entity));
        return ChangeResult.Ok(
            $"revoked {string.Join(", ", entities)}; if the host had other keys, such as that of client.admin, revoke those too");
    }

    /// <summary>Revokes the certificates of an entity that leaves the cluster, and destroys its secrets.</summary>
    /// <returns>A note to append to the command's message; usually empty.</returns>
    public static string RevokeOnRemoval(Draft draft, string entity)
    {
        if (draft.FeatureLevel < FeatureGates.Operations)
        {
            return "";
        }

        draft.Certificates = draft.Certificates.Without(entity);
        SecretHandler.RemoveAll(draft, entity);
        if (CheckFeatureSupport(draft) is not null)
        {
            return $"; its certificates were not revoked because some OSDs are running an older release; after the upgrade, "
                + $"run 'cairn auth revoke {entity}'";
        }

        // A host's client may hold the keys of the OSDs that it has created but never started.
        foreach (OsdId osd in draft.Osds.Where(o => o.Value.CreatedBy == entity).Select(static o => o.Key)
            .Where(o => draft.Map.GetOsd(o) is { } state && state.UpFrom < state.CreatedIn).ToArray())
        {
            RevokeCertificates(draft, $"{osd}");
        }

        RevokeCertificates(draft, entity);
        return "";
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
                JoinTokens = draft.Map.Revocations.JoinTokens.RemoveAll(
                    i => i.Entity == entity || i.CreatedBy == entity || i.Via == entity),
            },
        };
        if (ParseOsdEntity(entity) is { } osd && draft.Map.GetOsd(osd) is { Up: true } state)
        {
            if (state.UpFrom == draft.NextEpoch)
            {
                // The OSD booted in this same entry, so no map has shown it as up.
                draft.SetOsd(osd, state with { Up = false, UpFrom = draft.PreviousMap.GetOsd(osd)?.UpFrom ?? Epoch.None });
            }
            else
            {
                OsdDownHandler.MarkDown(draft, osd, state, DownCause.Stopped, "its certificate was revoked");
            }
        }

        return oldest;
    }

    public static ChangeResult? ValidateEntityName(string entity) => EntityNamePattern().IsMatch(entity)
        ? null
        : ChangeResult.Invalid(ErrorCode.InvalidName, $"invalid entity name '{entity}': expected mon.NAME, osd.NUMBER or client.NAME");

    public static ChangeResult? CheckFeatureSupport(Draft draft) =>
        NamespaceValidator.CheckFeatureSupport(
            draft, FeatureGates.Operations, "certificate revocation", "accept revoked certificates") is { } refusal
            ? ChangeResult.Invalid(ErrorCode.UpgradeRequired, refusal.Message)
            : null;

    /// <summary>
    /// Checks that a revocation is allowed. A daemon is disconnected when its certificate is revoked, and an administrator who only wants
    /// to renew it must not stop the cluster by mistake.
    /// </summary>
    public static ChangeResult? ValidateRevocation(Draft draft, string entity, bool isConfirmed)
    {
        if (draft.Map.Revocations.Generations.Count >= MaxEntities && !draft.Map.Revocations.Generations.ContainsKey(entity))
        {
            return ChangeResult.Refused(ErrorCode.LimitExceeded, $"the revocation list is full ({MaxEntities} entities)");
        }

        // Handles exist only from FeatureGates.VolumeCatalog on, so older entries are applied as before.
        if (!isConfirmed && OpenVolumeGuard.List(draft, (client, _) => client == entity) is { } open)
        {
            return ChangeResult.Refused(
                ErrorCode.ConfirmationRequired,
                $"{entity} has volumes open ({open}), and I/O to them would block until a new "
                + "certificate is installed on each of those hosts; pass --yes-i-really-mean-it to confirm, "
                + $"or keep the old certificate valid with 'cairn auth token {entity} --keep-old'");
        }

        // Hosts that were installed by an older release share this key, and their idle or reconnecting clients are not visible here.
        if (!isConfirmed && entity == ClientCaps.Administrator && draft.FeatureLevel >= FeatureGates.HostGrants)
        {
            return ChangeResult.Refused(
                ErrorCode.ConfirmationRequired,
                $"other hosts and their NBD servers may use {entity}, and would be locked out until they get a new certificate; pass "
                + $"--yes-i-really-mean-it to confirm, or keep the old ones valid with 'cairn auth token {entity} --keep-old'");
        }

        bool isInService = ParseOsdEntity(entity) is { } osd
            ? draft.Map.IsUp(osd)
            : draft.Map.Monitors.Members.Any(m => $"mon.{m.Name}" == entity);
        return isInService && !isConfirmed
            ? ChangeResult.Refused(
                ErrorCode.ConfirmationRequired,
                $"{entity} would be disconnected immediately and stay down until it is restarted with a new certificate; pass "
                + $"--yes-i-really-mean-it to confirm, or keep the old certificate valid with 'cairn auth issue {entity} --keep-old'")
            : null;
    }

    /// <summary>Returns the reason why an OSD cannot boot, or null. An OSD that would accept revoked certificates must not serve.</summary>
    public static string? GetBootRefusal(Draft draft, OsdId osd, uint featureLevel) =>
        featureLevel < GetRequiredLevel(draft.Map)
        ? $"{osd} is running an older release that does not support "
            + (draft.Map.HasObjectLeases ? FeatureGates.Describe(FeatureGates.ObjectLeases)
                : draft.Map.Revocations.Encryption is null ? "certificate revocation" : "the encryption settings") + "; upgrade it"
        : null;

    /// <summary>
    /// Forces the revocation list into the next incremental when an OSD first boots with a release that supports it. The OSD's previous
    /// release may have stored maps without the list.
    /// </summary>
    public static void ResendRevocationList(Draft draft, OsdRecord before)
    {
        if (before.FeatureLevel < GetRequiredLevel(draft.Map))
        {
            draft.Map = draft.Map with { Revocations = draft.Map.Revocations with { } };
        }
    }

    public static OsdId? ParseOsdEntity(string entity) => entity.StartsWith("osd.", StringComparison.Ordinal)
        ? new OsdId(int.Parse(entity.AsSpan("osd.".Length), CultureInfo.InvariantCulture))
        : null;

    /// <summary>Returns the feature level that an OSD needs to enforce the revocation list.</summary>
    public static uint GetRequiredLevel(OsdMap map) =>
        map.HasObjectLeases ? map.Revocations.RequiredOsdLevel
        : map.Revocations.Encryption is not null ? FeatureGates.Encryption
        : !map.Revocations.Keys.IsEmpty ? FeatureGates.Administration : !map.Revocations.IsEmpty ? FeatureGates.Operations : 0;

    [GeneratedRegex("^((client|mon)\\.[A-Za-z0-9_-]{1,64}|osd\\.(0|[1-9][0-9]{0,8}))\\z")]
    private static partial Regex EntityNamePattern();
}
