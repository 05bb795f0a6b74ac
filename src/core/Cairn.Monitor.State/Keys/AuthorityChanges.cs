using Cairn.Maps.Commands;
using Cairn.Monitor.State.Applying;
using AuthorityList = Cairn.Maps.Wire.AuthorityList;

namespace Cairn.Monitor.State.Keys;

/// <summary>
/// The cluster's CA changes in three steps, so that any two programs trust each other all along: a next one is trusted, then it issues,
/// and at last the former one is trusted no more.
/// </summary>
internal static class AuthorityChanges
{
    private const int CertificateBytesMax = 4096;

    public static ChangeResult Set(Draft draft, AuthSetAuthorities command)
    {
        if (command.Authorities is not { Current.Length: > 0 and <= CertificateBytesMax, Next.Length: <= CertificateBytesMax } wanted)
        {
            return ChangeResult.Invalid($"there must be a CA that issues, and a certificate has at most {CertificateBytesMax} bytes");
        }

        if (Revocations.ObjectionToPrograms(draft) is { } older)
        {
            return older;
        }

        AuthorityList now = draft.Map.Keys.Authorities ?? new AuthorityList();
        if (wanted.Version != now.Version + 1)
        {
            return ChangeResult.Refused(ErrorCode.ConcurrentChange, "somebody else has changed the CA meanwhile");
        }

        (bool isNextStep, string done) = now switch
        {
            { Next.IsEmpty: false } => (
                wanted.Current == now.Next && wanted.Former == now.Current && wanted.Next.IsEmpty, "the new CA issues certificates now"),
            { Former.IsEmpty: false } => (
                wanted.Current == now.Current && wanted.Former.IsEmpty && wanted.Next.IsEmpty, "the old CA is trusted no more"),
            _ => (!wanted.Next.IsEmpty && wanted.Former.IsEmpty, "a new CA is trusted beside the old one"),
        };
        if (!isNextStep)
        {
            return ChangeResult.Refused(ErrorCode.Refused, "that is not the next step in changing the CA: 'cairn auth rotate-ca' takes it");
        }

        draft.Map = draft.Map with { Keys = draft.Map.Keys with { Authorities = wanted.Clone() } };
        return ChangeResult.Ok(done);
    }
}
