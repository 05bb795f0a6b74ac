using System.Collections.Immutable;
using System.Globalization;
using System.Text.RegularExpressions;
using Cairn.Maps;
using Cairn.Maps.Auth;
using Cairn.Maps.Commands;
using Cairn.Maps.Monitors;
using Cairn.Monitor.State.Applying;
using Cairn.Monitor.State.Daemons;
using Cairn.Monitor.State.Hosts;
using Cairn.Monitor.State.Namespaces;
using Cairn.Monitor.State.Secrets;
using Cairn.Monitor.State.Wire;
using JoinTokenEntry = Cairn.Maps.Wire.JoinTokenEntry;

namespace Cairn.Monitor.State.Keys;

/// <summary>Revokes keys, on command and whenever an OSD, a monitor or a client is removed.</summary>
/// <remarks>
/// Each certificate has a generation. The map records the oldest valid generation of an entity, so raising that number
/// revokes all of the entity's certificates, including those that the monitors have no record of.
/// </remarks>
internal static partial class KeyRevocationHandler
{
    /// <summary>
    /// The number of entities with revoked certificates is limited because every full map lists them. Removals may
    /// exceed the limit, because they must not fail.
    /// </summary>
    private const int MaxEntities = 30_000;

    public static ChangeResult Revoke(Draft draft, AuthRevoke command)
    {
        ChangeResult? refusal = ValidateEntityName(command.Entity);
        if (refusal is not null)
        {
            return refusal;
        }

        long? since = command.HasStolenSinceUnixMs ? command.StolenSinceUnixMs : null;
        StolenKeys stolen = new(command.Entity, KeyId: null, since);
        DerivedCredentials derived = DerivedCredentials.Find(draft, stolen);
        refusal = ValidateRevocation(draft, command.Entity, command.Confirm);
        refusal = derived.Check(stolen, command.Confirm, refusal);
        if (refusal is not null)
        {
            return refusal;
        }

        uint generation = LockOut(draft, command.Entity);
        string alsoRevoked = derived.Revoke();
        ChangeResult result = ChangeResult.Ok($"revoked all certificates for {command.Entity}{alsoRevoked}");
        return result with { Generation = generation };
    }

    /// <summary>
    /// Revokes the certificates of a host's client, monitor and OSDs, and those that were obtained with them. This needs
    /// a confirmation, and is refused if the quorum depends on that monitor.
    /// </summary>
    public static ChangeResult RevokeHost(Draft draft, HostRevoke command)
    {
        // The client and the monitor are named after the host, the monitor with dashes for dots. CanBelongToHost
        // excludes invalid names and the administrator. The OSDs are found by their CRUSH location.
        string monitor = command.Host.Replace('.', '-');
        string[] candidates = [$"client.{command.Host}", $"mon.{monitor}"];
        string[] namedAfterHost = [.. candidates.Where(CanBelongToHost)];
        List<string> osds = FindOsdsByParent(draft.Map, command.Host);
        if (osds.Count == 0 && !namedAfterHost.Any(entity => IsKnownEntity(draft, entity)))
        {
            return ChangeResult.NotFound(ErrorCode.HostNotFound, "the host does not exist; see 'cairn host ls'");
        }

        if (IsNeededForQuorum(draft, monitor, command.ReachableMonitors))
        {
            return ChangeResult.Refused(
                ErrorCode.QuorumAtRisk,
                $"the quorum needs mon.{monitor}; first start or add other monitors, and remove those that are gone"
            );
        }

        // The entities named after the host are revoked even if the monitors have no record of them. An OSD without a
        // location, such as one that has not booted yet, could have its key on this host, so it is revoked too.
        List<string> osdsWithoutLocation = FindOsdsByParent(draft.Map, parent: null);
        string[] entities = [.. namedAfterHost, .. osds, .. osdsWithoutLocation];
        return RevokeIfConfirmed(draft, entities, command);
    }

    /// <summary>Revokes a host's entities, or only lists them if the command lacks the confirmation.</summary>
    private static ChangeResult RevokeIfConfirmed(Draft draft, string[] entities, HostRevoke command)
    {
        string monitor = $"mon.{command.Host.Replace('.', '-')}";
        long? since = command.HasStolenSinceUnixMs ? command.StolenSinceUnixMs : null;
        bool hasMonitor = IsMonitorMember(draft.Map, monitor);

        // The daemons that the host's client has created leave with the host, however old they are.
        StolenKeys ToStolenKeys(string entity) => new(entity, KeyId: null, entity == monitor ? since : null);
        DerivedCredentials derived = DerivedCredentials.Find(draft, [.. entities.Select(ToStolenKeys)]);

        // Naming a monitor that never existed would suggest that a monitor's key has been stolen.
        string[] known = [.. entities.Where(entity => entity != monitor || IsKnownEntity(draft, entity))];
        string names = string.Join(", ", known.Concat(derived.Entities));
        if (!command.Confirm)
        {
            return ChangeResult.Refused(
                ErrorCode.ConfirmationRequired,
                $"this would lock out {names}; pass --yes-i-really-mean-it to confirm"
            );
        }

        draft.DiskAllowances = draft.DiskAllowances.Without(command.Host);
        foreach (string entity in entities)
        {
            LockOut(draft, entity);
        }

        string alsoRevoked = derived.Revoke();
        string message =
            $"revoked {string.Join(", ", known)}{alsoRevoked}; "
            + "if the host had other keys, such as that of client.admin, revoke those too";
        if (hasMonitor && since is null && !draft.IsFromRelease01)
        {
            message += $"; {monitor} could act for any client, so if it was stolen, run this again with --since TIME";
        }

        return ChangeResult.Ok(message);
    }

    /// <summary>Revokes an entity's certificates, and the claims that it could use once it has a key again.</summary>
    /// <inheritdoc cref="RevokeCertificates" path="/returns"/>
    private static uint LockOut(Draft draft, string entity)
    {
        DisownUnstartedOsds(draft, creator: entity);
        return RevokeCertificates(draft, entity);
    }

    /// <summary>Ends a client's right to obtain keys for the OSDs that it has created but never started.</summary>
    public static void DisownUnstartedOsds(Draft draft, string creator)
    {
        if (draft.IsFromRelease01 || !creator.StartsWith("client.", StringComparison.Ordinal))
        {
            return;
        }

        foreach (OsdId osd in FindUnstartedOsds(draft, creator))
        {
            draft.SetOsdRecord(osd, draft.GetOsdRecord(osd) with { CreatedBy = "" });
        }
    }

    /// <summary>Returns the client of a host, or null if there is no such client or it is not that of a host.</summary>
    /// <remarks>An operator can give any name to a CRUSH bucket, and must not revoke other clients that way.</remarks>
    private static string? FindHostClient(OsdMap map, string host)
    {
        string client = $"client.{host}";
        return CanBelongToHost(client) && HostKeyPolicy.HasHostKey(map, host) ? client : null;
    }

    /// <summary>Refuses the removal of a host whose key is still used for volumes, because the removal revokes it.</summary>
    /// <returns>The refusal, or null.</returns>
    public static ChangeResult? CheckHostRemoval(Draft draft, string host)
    {
        string? client = FindHostClient(draft.Map, host);
        if (client is null || draft.IsFromRelease01 || IsLockedOut(draft, client))
        {
            return null;
        }

        string? openVolumes = OpenVolumeGuard.List(draft, (entity, _) => entity == client);
        if (openVolumes is null)
        {
            return null;
        }

        return ChangeResult.Refused(
            ErrorCode.InUse,
            $"cannot remove {host}: that revokes its key, with which it has volumes open ({openVolumes}); close them, "
                + $"remove only the OSDs with 'cairn osd retire {host}', "
                + $"or, if the host is lost, first run 'cairn host revoke {host} --yes-i-really-mean-it'"
        );
    }

    /// <summary>Revokes the client of a host whose OSDs have been removed, and what it has obtained.</summary>
    /// <returns>What was revoked, or null if the host has no client.</returns>
    public static string? RevokeRemovedHost(Draft draft, string host)
    {
        string? client = FindHostClient(draft.Map, host);
        if (client is null || draft.IsFromRelease01)
        {
            return null;
        }

        // The removal has checked only that the cluster can do without the OSDs under this host.
        DerivedCredentials derived = DerivedCredentials.Find(
            draft,
            new StolenKeys(client, KeyId: null, SinceUnixMs: null)
        );
        string[] kept = derived.RestrictToOsdsWithoutLocation();

        LockOut(draft, client);
        string message = $"revoked {client}{derived.Revoke()}";
        if (kept.Length > 0)
        {
            message +=
                $"; {string.Join(", ", kept)} got their keys from it, but are in use elsewhere; "
                + $"to revoke them too, run 'cairn host revoke {host}'";
        }

        return message;
    }

    /// <summary>
    /// Revokes one listed certificate. If it is an OSD's, that is marked down, and boots again if it runs with another
    /// key. This may exceed the limit on such certificates, because a lockout must not fail.
    /// </summary>
    public static void RevokeKey(Draft draft, CertificateRecord certificate)
    {
        RevocationList revocations = draft.Map.Revocations;
        if (CertificateRegistry.IsRevoked(certificate, revocations))
        {
            return;
        }

        revocations = revocations with { Keys = revocations.Keys.Add((certificate.Entity, certificate.KeyId)) };
        draft.Map = draft.Map with { Revocations = revocations };
        MarkDownIfOsd(draft, certificate.Entity);
    }

    /// <summary>Revokes the certificates of an entity that leaves the cluster, and destroys its secrets.</summary>
    public static void RevokeOnRemoval(Draft draft, string entity)
    {
        // A monitor's keys stay listed, so that a lockout can name those that its thief has obtained.
        bool isMonitor = entity.StartsWith("mon.", StringComparison.Ordinal);
        if (!isMonitor || draft.IsFromRelease01)
        {
            draft.Certificates = draft.Certificates.Without(entity);
        }

        SecretHandler.RemoveAll(draft, entity);

        // Release 0.1 had no lineage, and revoked the OSDs that a client had created but never started instead.
        List<OsdId> unstarted = draft.IsFromRelease01 ? FindUnstartedOsds(draft, creator: entity) : [];
        foreach (OsdId osd in unstarted)
        {
            RevokeCertificates(draft, osd.ToString());
        }

        LockOut(draft, entity);
    }

    /// <summary>Revokes all certificates and join tokens of an entity. If it is an OSD, it is marked down.</summary>
    /// <returns>The oldest generation of the entity's certificates that is still valid.</returns>
    public static uint RevokeCertificates(Draft draft, string entity)
    {
        // The entity's individually revoked keys are then redundant, and its spared (exempted) key loses its exemption.
        uint oldestValid = GetGenerationAfterRevocation(draft.Map, entity);
        RevocationList revocations = draft.Map.Revocations;
        revocations = revocations with
        {
            Generations = revocations.Generations.SetItem(entity, oldestValid),
            SparedKeys = revocations.SparedKeys.Remove(entity),
            Keys = revocations.Keys.Except(revocations.Keys.Where(key => key.Entity == entity)),
            JoinTokens = revocations.JoinTokens.RemoveAll(token => InvolvesEntity(token, entity)),
        };
        draft.Map = draft.Map with { Revocations = revocations };

        MarkDownIfOsd(draft, entity);
        return oldestValid;
    }

    /// <summary>Returns the oldest generation that stays valid if all certificates of an entity are revoked now.</summary>
    public static uint GetGenerationAfterRevocation(OsdMap map, string entity)
    {
        // Certificates may already have been issued with the "next" generation, so only the one after it stays valid.
        uint next = map.GetNextCertGeneration(entity);

        // Only a forged state has the highest generation. An overflow would make all earlier certificates valid again.
        return next == uint.MaxValue ? next : next + 1;
    }

    public static void MarkDownIfOsd(Draft draft, string entity)
    {
        OsdId? osd = ParseOsdEntity(entity);
        if (osd is not null)
        {
            MarkDownIfUp(draft, osd.Value);
        }
    }

    /// <summary>
    /// Whether a token is for the entity, or was created by it or through it. A token can be exchanged for a key, so it
    /// is revoked with the certificates.
    /// </summary>
    private static bool InvolvesEntity(JoinTokenEntry token, string entity)
    {
        return token.Entity == entity || token.CreatedBy == entity || token.Via == entity;
    }

    public static ChangeResult? ValidateEntityName(string entity)
    {
        if (EntityNamePattern().IsMatch(entity))
        {
            return null;
        }

        return ChangeResult.Invalid(
            ErrorCode.InvalidName,
            $"invalid entity name '{entity}': expected mon.NAME, osd.NUMBER or client.NAME"
        );
    }

    /// <summary>
    /// Checks that an entity's certificates can be revoked. That disconnects the entity, so it needs a confirmation if
    /// the entity is in use: an administrator who only wants to renew a certificate must not stop the cluster by
    /// mistake.
    /// </summary>
    /// <returns>The refusal, or null if the revocation is allowed.</returns>
    public static ChangeResult? ValidateRevocation(Draft draft, string entity, bool isConfirmed)
    {
        ImmutableSortedDictionary<string, uint> generations = draft.Map.Revocations.Generations;
        bool isFull = generations.Count >= MaxEntities && !generations.ContainsKey(entity);

        // The limit does not apply to an entity that exists, or a thief could prevent the lockout by filling the list.
        bool exists = IsAdministratorOrDaemon(draft.Map, entity) || IsKnownEntity(draft, entity);
        if (isFull && (!exists || draft.IsFromRelease01))
        {
            return ChangeResult.Refused(
                ErrorCode.LimitExceeded,
                $"the revocation list is full ({MaxEntities} entities)"
            );
        }

        return isConfirmed ? null : CheckNotInUse(draft, entity);
    }

    /// <summary>Returns the ID in a valid entity name such as "osd.3", or null if the entity is not an OSD.</summary>
    public static OsdId? ParseOsdEntity(string entity)
    {
        const string Prefix = "osd.";
        if (!entity.StartsWith(Prefix, StringComparison.Ordinal))
        {
            return null;
        }

        int id = int.Parse(entity.AsSpan(Prefix.Length), CultureInfo.InvariantCulture);
        return new OsdId(id);
    }

    /// <summary>Whether the OSD exists, and has not been up since it was created.</summary>
    public static bool HasNeverBeenUp(OsdMap map, OsdId osd)
    {
        OsdState? state = map.GetOsd(osd);
        return state is not null && state.UpFrom < state.CreatedIn;
    }

    /// <summary>
    /// Asks for a confirmation if the entity has volumes open, is the administrator, or is a daemon in service.
    /// </summary>
    /// <returns>The refusal, or null if no confirmation is needed.</returns>
    private static ChangeResult? CheckNotInUse(Draft draft, string entity)
    {
        // The I/O of a client that is locked out is already blocked, and a new key is what it needs. A client
        // without any listed certificate may well have one that was issued offline.
        string? openVolumes = OpenVolumeGuard.List(draft, (client, _) => client == entity);
        bool hasListedKeys = !draft.Certificates.Of(entity).IsEmpty;
        bool isAlreadyBlocked = !draft.IsFromRelease01 && hasListedKeys && IsLockedOut(draft, entity);
        if (openVolumes is not null && !isAlreadyBlocked)
        {
            return ChangeResult.Refused(
                ErrorCode.ConfirmationRequired,
                $"{entity} has volumes open ({openVolumes}), and I/O to them would block until a new "
                    + "certificate is installed on each of those hosts; pass --yes-i-really-mean-it to confirm, "
                    + $"or keep the old certificate valid with 'cairn auth token {entity} --keep-old'"
            );
        }

        // Several hosts may share this key, and their idle or reconnecting clients are not visible here.
        if (entity == ClientCaps.Administrator)
        {
            return ChangeResult.Refused(
                ErrorCode.ConfirmationRequired,
                $"other hosts and their NBD servers may use {entity}, "
                    + "and would be locked out until they get a new certificate; "
                    + "pass --yes-i-really-mean-it to confirm, "
                    + $"or keep the old ones valid with 'cairn auth token {entity} --keep-old'"
            );
        }

        if (IsDaemonInService(draft.Map, entity))
        {
            return ChangeResult.Refused(
                ErrorCode.ConfirmationRequired,
                $"{entity} would be disconnected immediately and stay down "
                    + "until it is restarted with a new certificate; pass --yes-i-really-mean-it to confirm, "
                    + $"or keep the old certificate valid with 'cairn auth issue {entity} --keep-old'"
            );
        }

        return null;
    }

    private static List<OsdId> FindUnstartedOsds(Draft draft, string creator)
    {
        List<OsdId> osds = [];
        foreach ((OsdId osd, OsdRecord record) in draft.Osds)
        {
            if (record.CreatedBy == creator && HasNeverBeenUp(draft.Map, osd))
            {
                osds.Add(osd);
            }
        }

        return osds;
    }

    private static void MarkDownIfUp(Draft draft, OsdId osd)
    {
        OsdState? state = draft.Map.GetOsd(osd);
        if (state is null || !state.Up)
        {
            return;
        }

        if (state.UpFrom == draft.NextEpoch)
        {
            // The OSD booted in this same entry, so no map has shown it as up.
            Epoch previousUpFrom = draft.PreviousMap.GetOsd(osd)?.UpFrom ?? Epoch.None;
            draft.SetOsd(osd, state with { Up = false, UpFrom = previousUpFrom });
        }
        else
        {
            OsdDownHandler.MarkDown(draft, osd, state, DownCause.Stopped, "its certificate was revoked");
        }
    }

    /// <summary>Whether the entity is an OSD that is up, or a member of the monitor map.</summary>
    private static bool IsDaemonInService(OsdMap map, string entity)
    {
        OsdId? osd = ParseOsdEntity(entity);
        return osd is null ? IsMonitorMember(map, entity) : map.IsUp(osd.Value);
    }

    /// <summary>Whether the entity is the administrator, or a monitor or an OSD in the map.</summary>
    public static bool IsAdministratorOrDaemon(OsdMap map, string entity)
    {
        OsdId? osd = ParseOsdEntity(entity);
        if (osd is not null)
        {
            return map.GetOsd(osd.Value) is not null;
        }

        return entity == ClientCaps.Administrator || IsMonitorMember(map, entity);
    }

    public static bool IsMonitorMember(OsdMap map, string entity) =>
        map.Monitors.Members.Any(member => $"mon.{member.Name}" == entity);

    private static bool CanBelongToHost(string entity) =>
        EntityNamePattern().IsMatch(entity) && entity != ClientCaps.Administrator;

    private static bool IsKnownEntity(Draft draft, string entity) =>
        draft.Map.Auth.ContainsKey(entity)
        || draft.Map.Revocations.Generations.ContainsKey(entity)
        || !draft.Certificates.Of(entity).IsEmpty
        || draft.Map.Revocations.JoinTokens.Any(token => token.Entity == entity)
        || IsMonitorMember(draft.Map, entity);

    /// <summary>Returns the entity names of the OSDs that are directly under a CRUSH bucket.</summary>
    /// <param name="parent">The name of the bucket, or null for the OSDs that have no location.</param>
    private static List<string> FindOsdsByParent(OsdMap map, string? parent)
    {
        List<string> osds = [];
        for (int id = 0; id < map.Osds.Length; id++)
        {
            if (map.Osds[id] is null)
            {
                continue;
            }

            if (FindParent(map, new OsdId(id)) == parent)
            {
                osds.Add($"osd.{id}");
            }
        }

        return osds;
    }

    /// <summary>Returns the CRUSH bucket that an OSD is directly under, or null if it has no location.</summary>
    public static string? FindParent(OsdMap map, OsdId osd)
    {
        var location = map.Crush.Tree.GetLocation(osd.Value);
        return location.IsEmpty ? null : location[0].Name;
    }

    /// <summary>Whether the monitor is a member without which the usable monitors are not a majority.</summary>
    private static bool IsNeededForQuorum(Draft draft, string monitor, ICollection<string> reachable)
    {
        MonitorMap monitors = draft.Map.Monitors;
        if (monitors.FindMember(monitor) is null)
        {
            return false;
        }

        // A monitor that another command has just revoked may still have been reachable.
        bool IsUsable(string name) => reachable.Contains(name) && !IsLockedOut(draft, $"mon.{name}");

        int usableOthers = monitors.Members.Count(member => member.Name != monitor && IsUsable(member.Name));
        return usableOthers <= monitors.Members.Length / 2;
    }

    /// <summary>Whether the entity's certificates have been revoked, and it is not known to have a valid one.</summary>
    private static bool IsLockedOut(Draft draft, string entity)
    {
        RevocationList revocations = draft.Map.Revocations;
        return revocations.Generations.ContainsKey(entity)
            && draft.Certificates.Of(entity).All(record => CertificateRegistry.IsRevoked(record, revocations));
    }

    [GeneratedRegex("^((client|mon)\\.[A-Za-z0-9_-]{1,64}|osd\\.(0|[1-9][0-9]{0,8}))\\z")]
    private static partial Regex EntityNamePattern();
}
