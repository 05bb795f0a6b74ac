using System.Collections.Immutable;
using Cairn.Common;
using Cairn.Maps;
using Cairn.Maps.Auth;
using Cairn.Maps.Commands;
using Cairn.Monitor.State.Applying;
using JoinTokenEntry = Cairn.Maps.Wire.JoinTokenEntry;
using KeyUse = Cairn.Maps.Wire.KeyUse;

namespace Cairn.Monitor.State.Keys;

/// <summary>
/// The certificates and join tokens that stolen keys have obtained, directly or through other keys. They are revoked
/// in the same log entry as those keys.
/// </summary>
/// <remarks>Finding them takes one pass over all certificates, because each has its whole <see cref="Lineage"/>.</remarks>
internal sealed class DerivedCredentials
{
    /// <summary>The number of entities that a message names.</summary>
    private const int MaxNamedEntities = 20;

    private readonly Draft _draft;
    private readonly List<CertificateRecord> _certificates = [];
    private readonly List<JoinTokenEntry> _tokens = [];

    /// <summary>The OSDs that the keys have created, and that may have a certificate without a lineage.</summary>
    private readonly List<string> _untracedOsds = [];

    private DerivedCredentials(Draft draft) => _draft = draft;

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
    public static DerivedCredentials None(Draft draft) => new(draft);

    /// <summary>Finds the valid credentials that derive from the keys. The keys themselves are not included.</summary>
    public static DerivedCredentials Find(Draft draft, params StolenKeys[] stolen)
    {
        DerivedCredentials derived = new(draft);
        if (draft.IsFromRelease01)
        {
            return derived;
        }

        derived.FindCertificates(stolen);
        derived.FindTokens(stolen);
        derived.FindUntracedOsds(stolen);
        return derived;
    }

    /// <summary>
    /// Reduces this set to the OSDs that are under no CRUSH bucket, and so store nothing. Returns the other entities.
    /// </summary>
    public string[] RestrictToOsdsWithoutLocation()
    {
        string[] others = [.. Entities.Where(entity => !IsOsdWithoutLocation(entity))];
        _certificates.RemoveAll(certificate => others.Contains(certificate.Entity));
        _untracedOsds.RemoveAll(others.Contains);
        return others;
    }

    /// <summary>Checks that the sender knows what will be revoked, and that the monitors keep their quorum.</summary>
    /// <param name="stolen">The keys that the command names.</param>
    /// <param name="otherRefusal">What the command would be refused with if nothing were derived, or null.</param>
    /// <returns>The refusal, or null.</returns>
    public ChangeResult? Check(StolenKeys stolen, bool isConfirmed, ChangeResult? otherRefusal)
    {
        bool isOtherRefusalFinal = otherRefusal is not null && otherRefusal.Code != ErrorCode.ConfirmationRequired;
        if (isOtherRefusalFinal || Entities.Length == 0)
        {
            return otherRefusal;
        }

        // A key that has obtained its own successor is usually being retired, and that successor is still needed.
        bool hasSuccessor = Entities.Contains(stolen.Entity);
        if (stolen.SinceUnixMs is null && (hasSuccessor || EndangersCluster()))
        {
            return ChangeResult.Refused(
                ErrorCode.ConfirmationRequired,
                $"{stolen.Entity} has obtained the keys of {FormatEntities()}, and those may well be in use; "
                    + "pass --since TIME to revoke only what it has obtained since the theft, "
                    + "or --since now if it has not been stolen"
            );
        }

        ChangeResult? quorumRefusal = CheckQuorum();
        if (quorumRefusal is not null || isConfirmed)
        {
            return quorumRefusal;
        }

        string advice = otherRefusal?.Message ?? "pass --yes-i-really-mean-it to confirm";
        return ChangeResult.Refused(
            ErrorCode.ConfirmationRequired,
            $"this would also revoke the keys that {stolen.Entity} may have obtained for {FormatEntities()}; {advice}"
        );
    }

    /// <summary>Refuses if the monitors whose current keys are not derived would not be a majority.</summary>
    /// <param name="alsoRevoked">Further monitors that the command revokes.</param>
    public ChangeResult? CheckQuorum(params string[] alsoRevoked)
    {
        string[] members = [.. _draft.Map.Monitors.Members.Select(static member => $"mon.{member.Name}")];
        string[] derived = [.. members.Where(UsesDerivedKey)];
        int remainingCount = members.Except(derived).Except(alsoRevoked).Count();
        if (derived.Length == 0 || remainingCount > members.Length / 2)
        {
            return null;
        }

        return ChangeResult.Refused(
            ErrorCode.QuorumAtRisk,
            $"this would also revoke the keys of {string.Join(", ", derived)}, which the quorum needs; "
                + "if you have issued them yourself, pass a later time with --since, "
                + "and otherwise remove those monitors first"
        );
    }

    /// <summary>Revokes the credentials.</summary>
    /// <returns>The suffix for the command's result, which is empty if there were no credentials.</returns>
    public string Revoke()
    {
        foreach (string osd in _untracedOsds)
        {
            KeyRevocationHandler.RevokeCertificates(_draft, osd);
        }

        foreach (var certificates in _certificates.GroupBy(static certificate => certificate.Entity))
        {
            RevokeKeys(certificates.Key, [.. certificates]);
        }

        if (_tokens.Count > 0)
        {
            RevocationList revocations = _draft.Map.Revocations;
            ImmutableArray<JoinTokenEntry> remaining = revocations.JoinTokens.RemoveAll(_tokens.Contains);
            _draft.Map = _draft.Map with { Revocations = revocations with { JoinTokens = remaining } };
        }

        return DescribeRevokedKeys() + DescribeRevokedTokens();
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
        Entities.Length == 0 ? "" : $"; also revoked the keys that it had obtained for {FormatEntities()}";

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
            bool isStolen = stolen.Any(keys => keys.Includes(certificate));

            // No certificate that can be revoked has the ID 0. It stands for those with which the CA key connects.
            bool canBeRevoked = certificate.KeyId != 0 && IsValid(certificate);
            if (!isStolen && canBeRevoked && IsDerived(certificate.Lineage, stolen))
            {
                _certificates.Add(certificate);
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
    /// Whether a monitor runs with a derived key, which is the one that has replaced all its earlier keys. Further keys
    /// do not count, or a thief could prevent the lockout by obtaining one for each monitor.
    /// </summary>
    private bool UsesDerivedKey(string monitor)
    {
        ulong currentKeyId = _draft.Map.Revocations.SparedKeys.GetValueOrDefault(monitor);
        return _certificates.Any(certificate => certificate.Entity == monitor && certificate.KeyId == currentKeyId);
    }

    /// <summary>Whether this set has the key of a monitor, or those of running OSDs on more than one host.</summary>
    private bool EndangersCluster()
    {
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

    private string FormatEntities() => Format(Entities);

    private static string Format(string[] entities)
    {
        string named = string.Join(", ", entities.Take(MaxNamedEntities));
        int omittedCount = entities.Length - MaxNamedEntities;
        return omittedCount > 0 ? $"{named} and {omittedCount} more (see 'cairn auth ls')" : named;
    }
}
