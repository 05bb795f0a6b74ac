using System.Security.Cryptography;
using Cairn.Maps.Commands;
using Google.Protobuf;

namespace Cairn.Security;

/// <summary>
/// The key that unseals a cluster's secrets after its monitors have been lost. It is an RSA key, so that monitors and
/// OSDs can seal secrets with the public half, while the private half stays outside the cluster.
/// </summary>
public sealed class RecoveryKey : IDisposable
{
    private const int Bits = 4096;
    private const int MaxFileChars = 1 << 16;
    private const int FingerprintBytes = 8;

    private readonly RSA _rsa;

    private RecoveryKey(RSA rsa) => _rsa = rsa;

    /// <summary>The public half, as the map stores it.</summary>
    public ByteString PublicKey => ByteString.CopyFrom(_rsa.ExportSubjectPublicKeyInfo());

    public static RecoveryKey Generate() => new(RSA.Create(Bits));

    /// <summary>Reads a PEM file, or standard input if the path is "-".</summary>
    /// <exception cref="IdentityException">The file does not contain a private key.</exception>
    public static RecoveryKey Read(string path)
    {
        using StreamReader file = path == "-" ? new(Console.OpenStandardInput()) : new(path);
        char[] text = new char[MaxFileChars];
        int length = file.ReadBlock(text);
        return Parse(new string(text, 0, length), path);
    }

    /// <param name="source">The origin of the text, for the error message.</param>
    /// <inheritdoc cref="Read" path="/exception"/>
    public static RecoveryKey Parse(string pem, string source)
    {
        RecoveryKey? key = TryImport(rsa => ImportPrivateKey(rsa, pem));
        if (key is null)
        {
            throw new IdentityException(
                ErrorCode.WrongKey,
                $"{source} is not a recovery key (a private RSA-{Bits} key in plain PEM)"
            );
        }

        return key;
    }

    /// <returns>A key that can only seal, or null if the bytes are not the public half of a recovery key.</returns>
    public static RecoveryKey? FromPublicKey(ByteString key) =>
        TryImport(rsa => rsa.ImportSubjectPublicKeyInfo(key.Span, out _));

    /// <summary>Identifies a key by the start of the SHA-256 of its public half.</summary>
    public static string GetFingerprint(ByteString publicKey) =>
        Convert.ToHexStringLower(SHA256.HashData(publicKey.Span), 0, FingerprintBytes);

    public string ToPem() => _rsa.ExportPkcs8PrivateKeyPem() + "\n";

    public ByteString Seal(Secret secret) =>
        ByteString.CopyFrom(_rsa.Encrypt(secret.ToByteArray(), RSAEncryptionPadding.OaepSHA256));

    /// <returns>Null if the secret was not sealed for this key.</returns>
    public Secret? TryUnseal(ByteString sealedSecret)
    {
        try
        {
            byte[] plaintext = _rsa.Decrypt(sealedSecret.Span, RSAEncryptionPadding.OaepSHA256);
            return Secret.Parser.ParseFrom(plaintext);
        }
        catch (Exception e) when (e is CryptographicException or InvalidProtocolBufferException)
        {
            return null;
        }
    }

    public void Dispose() => _rsa.Dispose();

    private static void ImportPrivateKey(RSA rsa, string pem)
    {
        rsa.ImportFromPem(pem);

        // The export throws if the text contained only the public half, which anybody can get.
        _ = rsa.ExportPkcs8PrivateKey();
    }

    /// <returns>The key, or null if the import fails or the key has the wrong size.</returns>
    private static RecoveryKey? TryImport(Action<RSA> import)
    {
        RSA rsa = RSA.Create();
        try
        {
            import(rsa);
            if (rsa.KeySize == Bits)
            {
                return new RecoveryKey(rsa);
            }
        }
        catch (Exception e) when (e is CryptographicException or ArgumentException)
        {
            // The input is not a suitable RSA key.
        }

        rsa.Dispose();
        return null;
    }
}
