using System.Security.Cryptography;
using System.Security.Cryptography.X509Certificates;
using System.Text;
using Cairn.Common;
using Cairn.Linux;

namespace Cairn.Security;

/// <summary>Reads and writes key and certificate files.</summary>
public static class PemFile
{
    private const UnixFileMode OwnerOnly = UnixFileMode.UserRead | UnixFileMode.UserWrite;
    private const UnixFileMode WorldReadable = OwnerOnly | UnixFileMode.GroupRead | UnixFileMode.OtherRead;

    /// <summary>
    /// Writes NAME.key and NAME.crt to the directory, replacing any existing files. Both are on disk before either
    /// replaces an old one, so a full disk does not leave a key without its certificate.
    /// </summary>
    public static void WriteIdentity(string tlsDirectory, EntityName entity, ECDsa key, X509Certificate2 certificate)
    {
        Directory.CreateDirectory(tlsDirectory);

        string basePath = Path.Combine(tlsDirectory, $"{entity}");
        WriteKeyPair(basePath, key, certificate, accessLike: $"{basePath}.key");
    }

    /// <summary>Writes BASEPATH.key and BASEPATH.crt in the same way as <see cref="WriteIdentity"/>.</summary>
    /// <param name="accessLike">The file whose owner, group and mode the key gets, if that file exists.</param>
    public static void WriteKeyPair(string basePath, ECDsa key, X509Certificate2 certificate, string accessLike)
    {
        string certificatePath = $"{basePath}.crt";
        using StagedFile stagedKey = new($"{basePath}.key", accessLike);
        using StagedFile stagedCertificate = new(certificatePath);
        stagedKey.Write(key.ExportPkcs8PrivateKeyPem() + "\n", isSecret: true);
        stagedCertificate.Write(certificate.ExportCertificatePem() + "\n", isSecret: false);

        // The files do not match between the two renames, so the slow sync comes after both.
        stagedKey.Rename();
        stagedCertificate.Rename();
        DirectorySync.SyncParent(certificatePath);
    }

    /// <summary>Writes ca.crt to the directory, unless the existing file is at least as up to date.</summary>
    public static void WriteTrustedCas(string tlsDirectory, TrustedCas trustedCas)
    {
        string path = Path.Combine(tlsDirectory, TrustedCas.FileName);
        TrustedCas? existing = File.Exists(path) ? TrustedCas.Read(tlsDirectory) : null;
        TrustedCas merged = existing?.Merge(trustedCas) ?? trustedCas;
        if (!ReferenceEquals(merged, existing))
        {
            Replace(path, merged.ToPem(), isSecret: false);
        }
    }

    /// <summary>
    /// Replaces a file atomically, so that either the old or the complete new contents are visible, even after a power
    /// failure.
    /// </summary>
    /// <param name="isSecret">
    /// Whether to restrict read access to the owner, or to those who could read the file being replaced.
    /// </param>
    public static void Replace(string path, string text, bool isSecret)
    {
        using StagedFile staged = new(path);
        staged.Write(text, isSecret);
        staged.Rename();
        DirectorySync.SyncParent(path);
    }

    /// <summary>Writes a file, and flushes it and its name to disk.</summary>
    /// <inheritdoc cref="Replace" path="/param"/>
    public static void Write(string path, FileMode mode, string text, bool isSecret)
    {
        WriteContent(path, mode, text, isSecret, accessLike: null);
        DirectorySync.SyncParent(path);
    }

    private static void WriteContent(string path, FileMode mode, string text, bool isSecret, string? accessLike)
    {
        FileStreamOptions options = new()
        {
            Mode = mode,
            Access = FileAccess.Write,
            UnixCreateMode = OwnerOnly,
        };
        using FileStream file = new(path, options);
        if (!isSecret)
        {
            // This overrides the umask, because daemons have to read what root writes.
            File.SetUnixFileMode(file.SafeFileHandle, WorldReadable);
        }
        else if (accessLike is not null)
        {
            FileOwnership.Copy(from: accessLike, to: file.SafeFileHandle);
        }

        file.Write(Encoding.UTF8.GetBytes(text));
        file.Flush(flushToDisk: true);
    }

    /// <exception cref="IdentityException">The file is missing or invalid.</exception>
    internal static T Read<T>(string path, Func<string, T> load)
    {
        try
        {
            return load(path);
        }
        catch (Exception e)
            when (e is IOException or UnauthorizedAccessException or CryptographicException or ArgumentException)
        {
            throw new IdentityException(
                ErrorCode.CertificateInvalid,
                $"cannot load identity file {path}: {e.Message}",
                e
            );
        }
    }

    internal static bool HaveSameKey(X509Certificate2 a, X509Certificate2 b) =>
        a.GetPublicKey().AsSpan().SequenceEqual(b.GetPublicKey());

    /// <summary>The new contents of a file, under a temporary name. Disposal deletes them unless renamed.</summary>
    /// <param name="accessLike">The file whose readers can read a secret, if not the file being replaced.</param>
    private sealed class StagedFile(string path, string? accessLike = null) : IDisposable
    {
        private readonly string _temporaryPath = $"{path}.{RandomNumberGenerator.GetHexString(8, lowercase: true)}";

        public void Write(string text, bool isSecret) =>
            WriteContent(_temporaryPath, FileMode.CreateNew, text, isSecret, accessLike ?? path);

        public void Rename() => File.Move(_temporaryPath, path, overwrite: true);

        public void Dispose()
        {
            if (File.Exists(_temporaryPath))
            {
                File.Delete(_temporaryPath);
            }
        }
    }
}
