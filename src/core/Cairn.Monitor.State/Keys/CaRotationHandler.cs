using Cairn.Common;
using Cairn.Maps.Auth;
using Cairn.Maps.Commands;
using Cairn.Monitor.State.Applying;
using TrustedCaList = Cairn.Maps.Wire.TrustedCaList;

namespace Cairn.Monitor.State.Keys;

/// <summary>
/// Rotates the cluster's CA in three steps, so that any two processes trust each other throughout: the new CA is
/// trusted, then it starts issuing certificates, and finally the old CA is no longer trusted.
/// </summary>
/// <remarks>
/// The list of trusted CAs shows how far the rotation is: it has a next CA after the first step, and a previous CA
/// after the second. Each command supplies a whole new list, which must be exactly one step ahead or, to abort, one
/// step back.
/// </remarks>
internal static class CaRotationHandler
{
    private const int MaxCertificateBytes = 4096;
    private const int MaxNamedClients = 20;

    /// <summary>
    /// Replaces the list of trusted CAs, if the new list is the next step of a CA rotation or, for an abort, undoes the
    /// latest step.
    /// </summary>
    public static ChangeResult SetTrustedCas(Draft draft, AuthSetTrustedCas command)
    {
        TrustedCaList? requested = command.TrustedCas;
        if (requested is null || !HasValidSizes(requested))
        {
            return ChangeResult.Invalid(
                $"an issuing CA is required, and its certificate must not be larger than {MaxCertificateBytes} bytes"
            );
        }

        TrustedCaList existing = draft.Map.Revocations.TrustedCas ?? new TrustedCaList();
        if (requested.Version != existing.Version + 1)
        {
            return ChangeResult.Refused(
                ErrorCode.ConcurrentChange,
                "the list of trusted CAs was changed concurrently by another client"
            );
        }

        // Only a valid step has a description, which becomes the result message.
        string? message = command.Abort ? DescribeStepBack(existing, requested) : DescribeNextStep(existing, requested);
        if (message is null)
        {
            return ChangeResult.Refused(
                ErrorCode.Refused,
                "the requested change is not the next step of the CA rotation; run 'cairn auth rotate-ca' to continue"
            );
        }

        ChangeResult? refusal = CheckClientsTrustNewCa(draft, command, existing);
        refusal ??= CheckNoClientIsLockedOut(draft, command, requested);
        if (refusal is not null)
        {
            return refusal;
        }

        RevocationList revocations = draft.Map.Revocations with { TrustedCas = requested.Clone() };
        draft.Map = draft.Map with { Revocations = revocations };
        return ChangeResult.Ok(message + DescribeClientsToRenew(draft, command));
    }

    /// <summary>Names the clients that a step affects, including idle ones. It is empty if there are none.</summary>
    private static string DescribeClientsToRenew(Draft draft, AuthSetTrustedCas command)
    {
        if (draft.IsFromRelease01 || command.CurrentKeyId == 0)
        {
            return "";
        }

        // After the first step, every client must learn of the new CA, whichever CA has issued its certificate.
        TrustedCaList trusted = command.TrustedCas;
        bool isFirstStep = !command.Abort && !trusted.Next.IsEmpty;
        string? names = ListClients(draft, isAffected: c =>
            isFirstStep ? IsValid(draft, c) : NeedsRenewal(draft, c, command.CurrentKeyId)
        );
        if (names is null)
        {
            return "";
        }

        bool isLastStep = trusted.Next.IsEmpty && trusted.Previous.IsEmpty;
        return isLastStep
            ? $"; these clients have certificates that were not renewed, and are now rejected: {names}"
            : $"; before the next step, renew those of these clients that are not running: {names}";
    }

    /// <summary>Names the clients that have an affected certificate, or returns null if there are none.</summary>
    private static string? ListClients(Draft draft, Func<CertificateRecord, bool> isAffected)
    {
        string[] clients = draft
            .Certificates.All.Where(isAffected)
            .Select(static c => c.Entity)
            .Where(static entity => entity.StartsWith("client.", StringComparison.Ordinal))
            .Distinct()
            .Order(StringComparer.Ordinal)
            .ToArray();
        if (clients.Length == 0)
        {
            return null;
        }

        return NameList.Abbreviate(clients, MaxNamedClients, "see 'cairn auth ls'");
    }

    /// <summary>
    /// Refuses an unconfirmed switch to the new CA until every client has been renewed since that CA was added. Any
    /// other client may not trust the monitors' new certificates, and could then not even ask them for a renewal.
    /// </summary>
    private static ChangeResult? CheckClientsTrustNewCa(Draft draft, AuthSetTrustedCas command, TrustedCaList existing)
    {
        if (command.Confirm || command.PreviousKeyId == 0)
        {
            return null;
        }

        // A certificate from any other CA has been locked out by an earlier rotation.
        bool MayNotTrustNewCa(CertificateRecord certificate) =>
            certificate.IssuerKeyId == command.PreviousKeyId
            && certificate.TrustedCasVersion < existing.Version
            && IsValid(draft, certificate);

        string? names = ListClients(draft, MayNotTrustNewCa);
        if (names is null)
        {
            return null;
        }

        return ChangeResult.Refused(
            ErrorCode.ConfirmationRequired,
            $"these clients have not been renewed since the new CA was added, and would be locked out: {names}; "
                + "run 'cairn auth renew --id NAME' on their hosts, revoke the certificates that are no longer used "
                + "(see 'cairn auth ls'), or pass --yes-i-really-mean-it"
        );
    }

    /// <summary>
    /// Refuses an unconfirmed step that drops a CA and would lock out clients with open volumes. That can be checked
    /// only if the command has the key ID of the remaining CA.
    /// </summary>
    private static ChangeResult? CheckNoClientIsLockedOut(
        Draft draft,
        AuthSetTrustedCas command,
        TrustedCaList requested
    )
    {
        bool trustsOnlyOneCa = requested.Next.IsEmpty && requested.Previous.IsEmpty;
        if (trustsOnlyOneCa && !command.Confirm && command.CurrentKeyId != 0)
        {
            return CheckOpenVolumes(draft, command.CurrentKeyId);
        }

        return null;
    }

    private static bool HasValidSizes(TrustedCaList list) =>
        list.Current.Length is > 0 and <= MaxCertificateBytes && list.Next.Length <= MaxCertificateBytes;

    /// <summary>Describes the step to the requested list, or returns null if that is not the next step.</summary>
    private static string? DescribeNextStep(TrustedCaList existing, TrustedCaList requested)
    {
        if (!existing.Next.IsEmpty)
        {
            bool switchesToNewCa =
                requested.Current == existing.Next && requested.Previous == existing.Current && requested.Next.IsEmpty;
            return switchesToNewCa ? "the new CA now issues certificates" : null;
        }

        if (!existing.Previous.IsEmpty)
        {
            return KeepsOnlyCurrentCa(existing, requested) ? "the old CA is no longer trusted" : null;
        }

        bool addsNewCa = !requested.Next.IsEmpty && requested.Previous.IsEmpty;
        return addsNewCa ? "the new CA is now trusted in addition to the old one" : null;
    }

    /// <summary>
    /// Describes the step to the requested list, or returns null if it does not undo the latest step.
    /// </summary>
    private static string? DescribeStepBack(TrustedCaList existing, TrustedCaList requested)
    {
        if (!existing.Next.IsEmpty)
        {
            bool dropsNewCa = KeepsOnlyCurrentCa(existing, requested);
            return dropsNewCa ? "the CA rotation was aborted; the new CA is no longer trusted" : null;
        }

        if (!existing.Previous.IsEmpty)
        {
            bool switchesToOldCa =
                requested.Current == existing.Previous
                && requested.Next == existing.Current
                && requested.Previous.IsEmpty
                && requested.NextHasIssued;
            return switchesToOldCa ? "the old CA issues certificates again" : null;
        }

        return null;
    }

    private static bool KeepsOnlyCurrentCa(TrustedCaList existing, TrustedCaList requested) =>
        requested.Current == existing.Current && requested.Previous.IsEmpty && requested.Next.IsEmpty;

    /// <summary>
    /// Refuses to trust only one CA while a client with open volumes has a valid certificate from another CA.
    /// </summary>
    /// <param name="trustedKeyId">The key ID of the CA that remains trusted.</param>
    private static ChangeResult? CheckOpenVolumes(Draft draft, ulong trustedKeyId)
    {
        string? openVolumes = OpenVolumeGuard.List(draft, isAffected: (client, _) =>
            draft.Certificates.Of(client).Any(certificate => NeedsRenewal(draft, certificate, trustedKeyId))
        );
        if (openVolumes is null)
        {
            return null;
        }

        return ChangeResult.Refused(
            ErrorCode.ConfirmationRequired,
            $"I/O to open volumes may block ({openVolumes}), "
                + "because their clients have certificates that still need renewal; "
                + "renew or revoke those (see 'cairn auth ls'), or pass --yes-i-really-mean-it"
        );
    }

    /// <summary>Whether a certificate is still valid, but was issued by a CA other than the trusted one.</summary>
    private static bool NeedsRenewal(Draft draft, CertificateRecord certificate, ulong trustedKeyId)
    {
        bool isFromOtherCa = certificate.IssuerKeyId != 0 && certificate.IssuerKeyId != trustedKeyId;
        return isFromOtherCa && IsValid(draft, certificate);
    }

    private static bool IsValid(Draft draft, CertificateRecord certificate) =>
        certificate.ExpiresUnixMs > draft.ClockMs && !CertificateRegistry.IsRevoked(certificate, draft.Map.Revocations);
}
