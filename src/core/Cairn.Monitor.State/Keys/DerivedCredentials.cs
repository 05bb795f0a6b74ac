using System.Collections.Immutable;
using Cairn.Common;
using Cairn.Maps;
using Cairn.Maps.Auth;
using Cairn.Maps.Commands;
using Cairn.Monitor.State.Applying;
using Cairn.Monitor.State.Operations;
using Cairn.Monitor.State.Wire;
using JoinTokenEntry = Cairn.Maps.Wire.JoinTokenEntry;
using KeyUse = Cairn.Maps.Wire.KeyUse;

namespace Cairn.Monitor.State.Keys;

/// <summary>
/// The certificates and join tokens that stolen keys have obtained, directly or through other keys. They are revoked
/// in the same log entry as those keys, which also halts the operations that any of them may have started.
/// </summary>
/// <remarks>Finding them takes one pass over all certificates, because each has its whole <see cref="Lineage"/>.</remarks>
internal sealed class DerivedCredentials
{
    /// <summary>The number of entities that a message names.</summary>
    private const int MaxNamedEntities = 20;

    private readonly Draft _draft;
    private readonly StolenKeys[] _stolen;
    private readonly List<CertificateRecord> _certificates = [];
    private readonly List<JoinTokenEntry> _tokens = [];

    /// <summary>The OSDs that the keys have created, and that may have a certificate without a lineage.</summary>
    private readonly List<string> _untracedOsds = [];

    /// <summary>The monitors whose derived keys stay valid, because the quorum needs them.</summary>
    private readonly List<string> _sparedMonitors = [];

    /// <summary>The monitors that have had a derived key, which is revoked already.</summary>
    private readonly SortedSet<string> _formerMonitors = new(StringComparer.Ordinal);

    private DerivedCredentials(Draft draft, StolenKeys[] stolen)
    {
        _draft = draft;
        _stolen = stolen;
    }

    /// <summary>The entities that have a derived certificate, in the order of their names.</summary>
    public string[] Entities
    {
        get
        {
            IEnumerable<string> holders = _certificates.Select(static certificate => certificate.Entity);
            return [.. holders.Union(_untracedOsds).Order(StringComparer.Ordinal)];
        }
    }

    /// <summary>Returns an empty set, for a command that replaces a key that has not been stolen.</summary>
    public static DerivedCredentials None(Draft draft) => new(draft, stolen: []);

    /// <summary>Finds the valid credentials that derive from the keys. The keys themselves are not included.</summary>
    public static DerivedCredentials Find(Draft draft, params StolenKeys[] stolen)
    {
        if (draft.IsFromRelease01)
        {
            return None(draft);
        }

        DerivedCredentials derived = new(draft, stolen);
        derived.FindCertificates(stolen);
        derived.FindTokens(stolen);
        derived.FindUntracedOsds(stolen);
        derived.SpareQuorum(stolen);
        return derived;
    }

    /// <summary>
    /// Reduces this set to the OSDs that are under no CRUSH bucket, and so store nothing. Returns the other entities.
    /// </summary>
    public string[] RestrictToOsdsWithoutLocation()
    {
        string[] others = [.. Entities.Where(entity => !IsOsdWithoutLocation(entity)).Union(_sparedMonitors)];
        _sparedMonitors.Clear();
        _certificates.RemoveAll(certificate => others.Contains(certificate.Entity));
        _untracedOsds.RemoveAll(others.Contains);
        return others;
    }

    /// <summary>Checks that the sender knows what will be revoked.</summary>
    /// <param name="stolen">The keys that the command names.</param>
    /// <param name="otherRefusal">What the command would be refused with if nothing were derived, or null.</param>
    /// <returns>The refusal, or null.</returns>
    public ChangeResult? Check(StolenKeys stolen, bool isConfirmed, ChangeResult? otherRefusal)
    {
        bool isOtherRefusalFinal = otherRefusal is not null && otherRefusal.Code != ErrorCode.ConfirmationRequired;
        string[] obtained = [.. Entities.Union(_sparedMonitors).Order(StringComparer.Ordinal)];
        if (isOtherRefusalFinal || obtained.Length == 0)
        {
            return otherRefusal;
        }

        // A key that has obtained its own successor is usually being retired, and that successor is still needed.
        bool hasSuccessor = Entities.Contains(stolen.Entity);
        if (stolen.SinceUnixMs is null && (hasSuccessor || EndangersCluster()))
        {
            return ChangeResult.Refused(
                ErrorCode.ConfirmationRequired,
                $"{stolen.Entity} has obtained the keys of {Format(obtained)}, and those may well be in use; "
                    + "pass --since TIME to revoke only what it has obtained since the theft, "
                    + "or --since now if it has not been stolen"
            );
        }

        if (isConfirmed)
        {
            return null;
        }

        string advice = otherRefusal?.Message ?? "pass --yes-i-really-mean-it to confirm";
        string exception =
            _sparedMonitors.Count == 0 ? "" : $", except those that the quorum needs ({Format(_sparedMonitors)})";
        return ChangeResult.Refused(
            ErrorCode.ConfirmationRequired,
            $"this would also revoke the keys that {stolen.Entity} may have obtained for {Format(obtained)}{exception}; "
                + advice
        );
    }

    /// <summary>Revokes the credentials, and halts the operations.</summary>
    /// <returns>The suffix for the command's result, which is empty if there is nothing to report.</returns>
    public string Revoke()
    {
        foreach (string osd in _untracedOsds)
        {
            KeyRevocationHandler.RevokeCertificates(_draft, osd);
        }

        foreach (var certificates in _certificates.GroupBy(static certificate => certificate.Entity))
        {
            RevokeKeys(certificates.Key, [.. certificates]);
            KeyRevocationHandler.DisownUnstartedOsds(_draft, creator: certificates.Key);
        }

        if (_tokens.Count > 0)
        {
            RevocationList revocations = _draft.Map.Revocations;
            ImmutableArray<JoinTokenEntry> remaining = revocations.JoinTokens.RemoveAll(_tokens.Contains);
            _draft.Map = _draft.Map with { Revocations = revocations with { JoinTokens = remaining } };
        }

        string halted = HaltOperations();
        return DescribeRevokedKeys() + DescribeRevokedTokens() + halted + DescribeMonitors();
    }

    /// <summary>
    /// Keeps the current keys of the monitors if too few others would remain. A refusal instead would let a thief prevent
    /// the lockout, by replacing those keys or by adding monitors.
    /// </summary>
    private void SpareQuorum(StolenKeys[] stolen)
    {
        string[] members = [.. _draft.Map.Monitors.Members.Select(static member => $"mon.{member.Name}")];
        CertificateRecord[] current = [.. _certificates.Where(c => members.Contains(c.Entity) && IsCurrentKey(c))];
        string[] derived = [.. current.Select(static certificate => certificate.Entity)];
        IEnumerable<string> alsoRevoked = stolen.Where(static s => s.KeyId is null).Select(static s => s.Entity);
        int remainingCount = members.Except(derived).Except(alsoRevoked).Count();
        if (remainingCount > members.Length / 2)
        {
            return;
        }

        _sparedMonitors.AddRange(derived);
        _certificates.RemoveAll(current.Contains);
    }

    /// <summary>
    /// Halts what the monitors do for the holders of the revoked keys. An operation does not record its key, so this
    /// includes those that were started with other keys of the same client.
    /// </summary>
    /// <returns>The suffix for the command's result.</returns>
    private string HaltOperations()
    {
        HashSet<string> holders = [.. Entities];
        int haltedCount = 0;
        foreach (OperationRecord operation in _draft.Operations.Active.Where(IsRunByMonitors))
        {
            if (holders.Contains(operation.Owner) || _stolen.Any(keys => keys.MayHaveStarted(operation)))
            {
                Halt(operation);
                haltedCount++;
            }
        }

        return haltedCount == 0 ? "" : $"; halted {haltedCount} operation(s), see 'cairn operation ls'";
    }

    /// <summary>Whether an operation advances without any key of its owner.</summary>
    private static bool IsRunByMonitors(OperationRecord operation)
    {
        // Each step of a CA rotation is a command.
        if (operation.IsHalted || operation.Kind == OperationKind.RotateCa)
        {
            return false;
        }

        return operation.IsRunByLeader || operation.Request.Successor == OperationSuccessor.Worker;
    }

    private void Halt(OperationRecord operation)
    {
        string reason = $"a key of {operation.Owner}, which may have started it, has been revoked";
        if (operation.IsRunByLeader)
        {
            OsdOperationHandler.Halt(_draft, operation, reason);
            return;
        }

        Change failure = OperationTracker.CreateStep(operation, OperationPhase.Failed, reason);
        OperationCommandHandler.Observe(_draft, failure.OperationStep);
    }

    private void RevokeKeys(string entity, CertificateRecord[] certificates)
    {
        // Even a key without an administrator's rights can obtain millions of certificates for volume hosts, and every map would
        // list each of them. Other entities may have certificates that are not listed, which must stay valid.
        bool isVolumeHost = MonCaps.Parse(ClientCaps.Get(_draft.Map, entity).Mon).Has(Role.VolumeHost);
        bool areAllDerived = _draft.Certificates.Of(entity).Count(IsValid) == certificates.Length;
        if (isVolumeHost && areAllDerived)
        {
            KeyRevocationHandler.RevokeCertificates(_draft, entity);
            return;
        }

        foreach (CertificateRecord certificate in certificates)
        {
            KeyRevocationHandler.RevokeKey(_draft, certificate);
        }
    }

    private string DescribeRevokedKeys() =>
        Entities.Length == 0 ? "" : $"; also revoked the keys that it had obtained for {Format(Entities)}";

    /// <summary>Names the monitors' keys that this command does not revoke, because they need further steps.</summary>
    private string DescribeMonitors()
    {
        string message = "";
        if (_formerMonitors.Count > 0)
        {
            message += $"; it had also obtained keys for {Format(_formerMonitors)}, which were already revoked";
        }

        if (_sparedMonitors.Count > 0)
        {
            message +=
                $"; WARNING: the keys that it had obtained for {Format(_sparedMonitors)} are still valid, "
                + "because the quorum needs them. Unless you have issued them, run 'cairn mon rm NAME' for each monitor "
                + "that is not yours. For the others, one at a time, run "
                + "'cairn auth issue mon.NAME --yes-i-really-mean-it' with the CA key, "
                + "and with '-o mon_host=ADDRESS' for the current leader, "
                + "and restart the monitor with the new key. Then repeat this command";
        }

        return message;
    }

    private string DescribeRevokedTokens()
    {
        string[] entities = [.. _tokens.Select(static token => token.Entity).Distinct().Order(StringComparer.Ordinal)];
        return entities.Length == 0 ? "" : $"; also revoked join tokens for {Format(entities)}";
    }

    private static bool IsDerived(IEnumerable<KeyUse> lineage, StolenKeys[] stolen) =>
        lineage.Any(use => stolen.Any(keys => keys.MayHaveCaused(use)));

    private void FindCertificates(StolenKeys[] stolen)
    {
        foreach (CertificateRecord certificate in _draft.Certificates.All)
        {
            // No certificate that can be revoked has the ID 0. It stands for those with which the CA key connects.
            bool isStolen = stolen.Any(keys => keys.Includes(certificate));
            if (isStolen || certificate.KeyId == 0 || !IsDerived(certificate.Lineage, stolen))
            {
                continue;
            }

            if (IsValid(certificate))
            {
                _certificates.Add(certificate);
            }
            else if (IsMonitor(certificate.Entity))
            {
                _formerMonitors.Add(certificate.Entity);
            }
        }
    }

    private void FindTokens(StolenKeys[] stolen)
    {
        foreach (JoinTokenEntry token in _draft.Map.Revocations.JoinTokens)
        {
            // The thief may have found a token that was created before the theft, so its keys count as used now.
            List<KeyUse> lineage = Lineage.Extend(token.Lineage, token.CreatorKeys, _draft.StampUnixMs);
            if (IsDerived(lineage, stolen))
            {
                _tokens.Add(token);
            }
        }
    }

    /// <summary>
    /// Finds the OSDs whose keys were issued by release 0.1 or with the CA key, and so name no client. Only their creator
    /// is known, without its key or the time. That is enough for a revocation of all keys of that client for all time.
    /// </summary>
    private void FindUntracedOsds(StolenKeys[] stolen)
    {
        IEnumerable<StolenKeys> unrestricted = stolen.Where(static keys => keys is { KeyId: null, SinceUnixMs: null });
        HashSet<string> creators = [.. unrestricted.Select(static keys => keys.Entity)];

        // The CA key acts under the administrator's name, and is not being revoked.
        creators.Remove(ClientCaps.Administrator);
        foreach ((OsdId osd, OsdRecord record) in _draft.Osds)
        {
            string entity = osd.ToString();
            bool isCandidate = creators.Contains(record.CreatedBy) && !creators.Contains(entity);
            if (isCandidate && _draft.GetOsd(osd) is { Destroyed: false } && MayHaveUntracedKey(entity))
            {
                _untracedOsds.Add(entity);
            }
        }
    }

    /// <summary>Whether an OSD has a valid certificate that names no client, or may have one that is not listed.</summary>
    private bool MayHaveUntracedKey(string osd)
    {
        ImmutableArray<CertificateRecord> certificates = _draft.Certificates.Of(osd);
        return certificates.IsEmpty || certificates.Any(record => IsValid(record) && !WasObtainedByClient(record));
    }

    private static bool WasObtainedByClient(CertificateRecord certificate)
    {
        KeyUse? last = certificate.Lineage.LastOrDefault();
        return last is not null && last.Entity.StartsWith("client.", StringComparison.Ordinal);
    }

    private bool IsValid(CertificateRecord certificate) =>
        !CertificateRegistry.IsRevoked(certificate, _draft.Map.Revocations);

    /// <summary>
    /// Whether a key is the one that has replaced all earlier keys of its entity. Further keys of a monitor do not count,
    /// or a thief could keep one by obtaining one for each monitor.
    /// </summary>
    private bool IsCurrentKey(CertificateRecord certificate) =>
        certificate.KeyId == _draft.Map.Revocations.SparedKeys.GetValueOrDefault(certificate.Entity);

    /// <summary>Whether this set has the key of a monitor, or those of running OSDs on more than one host.</summary>
    private bool EndangersCluster()
    {
        // Everything that a former key of a monitor has ever redeemed or forwarded is in this set.
        if (_sparedMonitors.Count > 0 || _formerMonitors.Count > 0)
        {
            return true;
        }

        HashSet<string?> hosts = [];
        foreach (string entity in Entities)
        {
            if (KeyRevocationHandler.IsMonitorMember(_draft.Map, entity))
            {
                return true;
            }

            OsdId? osd = FindRunningOsd(entity);
            if (osd is not null)
            {
                hosts.Add(KeyRevocationHandler.FindParent(_draft.Map, osd.Value));
            }
        }

        return hosts.Count > 1;
    }

    private bool IsOsdWithoutLocation(string entity)
    {
        OsdId? osd = KeyRevocationHandler.ParseOsdEntity(entity);
        return osd is not null && KeyRevocationHandler.FindParent(_draft.Map, osd.Value) is null;
    }

    private OsdId? FindRunningOsd(string entity)
    {
        OsdId? osd = KeyRevocationHandler.ParseOsdEntity(entity);
        return osd is not null && _draft.Map.IsUp(osd.Value) ? osd : null;
    }

    private static bool IsMonitor(string entity) => entity.StartsWith("mon.", StringComparison.Ordinal);

    private static string Format(IReadOnlyCollection<string> entities)
    {
        // A monitor's key needs further steps, so a thief must not be able to push it out of the list with other keys.
        string[] monitorsFirst = [.. entities.OrderByDescending(IsMonitor)];
        return NameList.Abbreviate(monitorsFirst, MaxNamedEntities, "see 'cairn auth ls'");
    }
}
