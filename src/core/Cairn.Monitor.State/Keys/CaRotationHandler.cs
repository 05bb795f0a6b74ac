using Cairn.Maps.Commands;
using Cairn.Monitor.State.Applying;
using TrustedCaList = Cairn.Maps.Wire.TrustedCaList;

namespace Cairn.Monitor.State.Keys;

/// <summary>
/// Rotates the cluster's CA in three steps, so that any two processes trust each other throughout: the new CA is
/// trusted, then it starts issuing certificates, and finally the old CA is no longer trusted.
/// </summary>
internal static class CaRotationHandler
{
    private const int MaxCertificateBytes = 4096;

    public static ChangeResult SetTrustedCas(Draft draft, AuthSetTrustedCas command)
    {
        if (
            command.TrustedCas
            is not { Current.Length: > 0 and <= MaxCertificateBytes, Next.Length: <= MaxCertificateBytes } requested
        )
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

        (bool isNextStep, string message) = existing switch
        {
            { Next.IsEmpty: false } when command.Abort => (
                requested.Current == existing.Current && requested.Previous.IsEmpty && requested.Next.IsEmpty,
                "the CA rotation was aborted; the new CA is no longer trusted"
            ),
            { Previous.IsEmpty: false } when command.Abort => (
                requested.Current == existing.Previous
                    && requested.Next == existing.Current
                    && requested.Previous.IsEmpty
                    && requested.NextHasIssued,
                "the old CA issues certificates again"
            ),
            _ when command.Abort => (false, ""),
            { Next.IsEmpty: false } => (
                requested.Current == existing.Next && requested.Previous == existing.Current && requested.Next.IsEmpty,
                "the new CA now issues certificates"
            ),
            { Previous.IsEmpty: false } => (
                requested.Current == existing.Current && requested.Previous.IsEmpty && requested.Next.IsEmpty,
                "the old CA is no longer trusted"
            ),
            _ => (
                !requested.Next.IsEmpty && requested.Previous.IsEmpty,
                "the new CA is now trusted in addition to the old one"
            ),
        };
        if (!isNextStep)
        {
            return ChangeResult.Refused(
                ErrorCode.Refused,
                "the requested change is not the next step of the CA rotation; run 'cairn auth rotate-ca' to continue"
            );
        }

        bool IsLockedOut(CertificateRecord c) =>
            c.IssuerKeyId != 0
            && c.IssuerKeyId != command.CurrentKeyId
            && c.ExpiresUnixMs > draft.ClockMs
            && !draft.Map.Revocations.IsRevoked(c.Entity, c.Generation, c.KeyId);
        if (
            command is { Confirm: false, CurrentKeyId: not 0 }
            && requested is { Next.IsEmpty: true, Previous.IsEmpty: true }
            && OpenVolumeGuard.List(draft, (client, _) => draft.Certificates.Of(client).Any(IsLockedOut)) is { } open
        )
        {
            return ChangeResult.Refused(
                ErrorCode.ConfirmationRequired,
                $"I/O to open volumes may block ({open}), because their clients have certificates that still need renewal; "
                    + "renew or revoke those (see 'cairn auth ls'), or pass --yes-i-really-mean-it"
            );
        }

        draft.Map = draft.Map with { Revocations = draft.Map.Revocations with { TrustedCas = requested.Clone() } };
        return ChangeResult.Ok(message);
    }
}
