using System.Security.Cryptography;
using System.Security.Cryptography.X509Certificates;
using System.Text;
using Cairn.Common;
using Cairn.Linux;

namespace Cairn.Security;

/// <summary>Reads and writes the files of keys and certificates.</summary>
public static class PemFiles
{
    private const UnixFileMode OwnerOnly = UnixFileMode.UserRead | UnixFileMode.UserWrite;
    private const UnixFileMode Everybody = OwnerOnly | UnixFileMode.GroupRead | UnixFileMode.OtherRead;

    /// <summary>Writes NAME.key and NAME.crt into the folder, replacing any that are there.</summary>
    public static void WriteIdentity(string tlsDirectory, EntityName entity, ECDsa key, X509Certificate2 certificate)
    {
        Directory.CreateDirectory(tlsDirectory);
        Replace(Path.Combine(tlsDirectory, $"{entity}.key"), key.ExportPkcs8PrivateKeyPem() + "\n", isSecret: true);
        Replace(Path.Combine(tlsDirectory, $"{entity}.crt"), certificate.ExportCertificatePem() + "\n", isSecret: false);
    }

    /// <summary>Writes ca.crt into the folder, unless the existing file is at least as up to date.</summary>
    public static void WriteAuthorities(string tlsDirectory, Authorities authorities)
    {
        string path = Path.Combine(tlsDirectory, Authorities.FileName);
        Authorities? there = File.Exists(path) ? Authorities.Read(tlsDirectory) : null;
        Authorities merged = there?.Merge(authorities) ?? authorities;
        if (!ReferenceEquals(merged, there))
        {
            Replace(path, merged.ToPem(), isSecret: false);
        }
    }

    /// <summary>Writes a file so that a reader, or a power cut, finds either the old one or all of the new one.</summary>
    /// <param name="isSecret">Only the owner may read it, or whoever could read the file that it replaces.</param>
    public static void Replace(string path, string text, bool isSecret)
    {
        string next = $"{path}.{RandomNumberGenerator.GetHexString(8, lowercase: true)}";
        try
        {
            Write(next, FileMode.CreateNew, text, isSecret);
            if (isSecret)
            {
                FileOwners.Copy(from: path, to: next);
            }

            File.Move(next, path, overwrite: true);
        }
        catch (IOException) when (File.Exists(next))
        {
            File.Delete(next);
            throw;
        }
    }

    internal static void Write(string path, FileMode mode, string text, bool isSecret)
    {
        using FileStream file = new(path, new FileStreamOptions { Mode = mode, Access = FileAccess.Write, UnixCreateMode = OwnerOnly });
        if (!isSecret)
        {
            // This overrides the umask, because daemons have to read what root writes.
            File.SetUnixFileMode(file.SafeFileHandle, Everybody);
        }

        file.Write(Encoding.UTF8.GetBytes(text));
        file.Flush(flushToDisk: true);
    }

    /// <exception cref="IdentityException">The file is missing, or is not what it should be.</exception>
    internal static T Read<T>(string path, Func<string, T> load)
    {
        try
        {
            return load(path);
        }
        catch (Exception e) when (e is IOException or UnauthorizedAccessException or CryptographicException or ArgumentException)
        {
            throw new IdentityException(ErrorCode.CertificateInvalid, $"can't load the identity {path}: {e.Message}", e);
        }
    }

    internal static bool HaveSameKey(X509Certificate2 a, X509Certificate2 b) => a.GetPublicKey().AsSpan().SequenceEqual(b.GetPublicKey());
}
