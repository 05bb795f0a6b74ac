using System.Security.Cryptography;
using System.Text;

namespace Cairn.S3.Protocol;

/// <summary>
/// The secret of an access key. It remembers the last key of Signature Version 4 that was derived from it, because that
/// takes four HMACs, and a client uses the same scope all day. Thread-safe.
/// </summary>
internal sealed class SigningSecret(string text)
{
    /// <summary>The client chooses the region in a scope, which could otherwise occupy kilobytes for each access key.</summary>
    private const int MaxRememberedScopeLength = 128;

    private DerivedKey? _last;

    public string Text => text;

    /// <summary>Returns the key for a scope. It is shared, and must not be changed.</summary>
    /// <param name="scope">DATE/REGION/SERVICE/aws4_request.</param>
    public byte[] GetSigningKey(string scope)
    {
        DerivedKey? last = Volatile.Read(ref _last);
        if (last?.Scope == scope)
        {
            return last.Key;
        }

        byte[] key = Encoding.UTF8.GetBytes($"AWS4{text}");
        foreach (string part in scope.Split('/'))
        {
            key = HMACSHA256.HashData(key, Encoding.UTF8.GetBytes(part));
        }

        if (scope.Length <= MaxRememberedScopeLength)
        {
            Volatile.Write(ref _last, new DerivedKey(scope, key));
        }

        return key;
    }

    private sealed record DerivedKey(string Scope, byte[] Key);
}
