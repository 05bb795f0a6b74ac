using Cairn.Backups.Stores;

namespace Cairn.Backups;

/// <summary>
/// Where backups are stored, and what is needed to access them. Unlike a record, it does not print its secrets.
/// </summary>
/// <param name="url">
/// The path of a directory, or <c>https://HOST[:PORT]/BUCKET[/PREFIX]</c>. <c>http</c> is also accepted.
/// </param>
public sealed class BackupLocation(string url)
{
    /// <summary>The URL of the bucket, or the absolute path of the directory.</summary>
    public string Url { get; } = HasScheme(url) ? url : Path.GetFullPath(url);

    public string AccessKey { get; init; } = "";

    public string SecretKey { get; init; } = "";

    /// <summary>The region to sign for. If empty, it is taken from an AWS host name, or is us-east-1.</summary>
    public string Region { get; init; } = "";

    /// <summary>The CAs of an HTTPS endpoint, in PEM. If empty, those of the system are trusted.</summary>
    public string TrustedCas { get; init; } = "";

    /// <summary>The encryption key, of 32 to 1,024 random bytes, or null for backups that are not encrypted.</summary>
    public byte[]? Key { get; init; }

    /// <summary>Takes the settings for S3 from the variables that the AWS command line uses.</summary>
    /// <param name="key">The content of a key file. A final line break is not part of the key.</param>
    public static BackupLocation FromEnvironment(string url, byte[]? key)
    {
        byte[]? trimmedKey = key?.AsSpan().TrimEnd("\r\n"u8).ToArray();
        bool isDirectory = !HasScheme(url);
        if (isDirectory)
        {
            return new BackupLocation(url) { Key = trimmedKey };
        }

        if (GetVariable("AWS_SESSION_TOKEN") != "")
        {
            throw new BackupException(
                ErrorCode.NotSupported,
                "temporary credentials (AWS_SESSION_TOKEN) are not supported"
            );
        }

        string region = GetVariable("AWS_REGION");
        string caBundlePath = GetVariable("AWS_CA_BUNDLE");
        return new BackupLocation(url)
        {
            AccessKey = GetVariable("AWS_ACCESS_KEY_ID"),
            SecretKey = GetVariable("AWS_SECRET_ACCESS_KEY"),
            Region = region != "" ? region : GetVariable("AWS_DEFAULT_REGION"),
            TrustedCas = caBundlePath != "" ? File.ReadAllText(caBundlePath) : "",
            Key = trimmedKey,
        };
    }

    internal static BackupLocation From(TargetRecord target, TargetSecrets secrets) =>
        new(target.Url)
        {
            AccessKey = secrets.AccessKey,
            SecretKey = secrets.SecretKey,
            Region = target.Region,
            TrustedCas = target.TrustedCas,
            Key = secrets.HasKey ? secrets.Key.ToByteArray() : null,
        };

    /// <summary>Returns whether two values of <see cref="Url"/> differ at most in their spelling. It accepts any text.</summary>
    internal static bool AreSame(string first, string second) => Normalize(first) == Normalize(second);

    /// <summary>Returns a record with everything but the secrets.</summary>
    internal TargetRecord ToRecord() =>
        new()
        {
            Url = Url,
            Region = Region,
            TrustedCas = TrustedCas,
        };

    internal TargetSecrets GetSecrets()
    {
        TargetSecrets secrets = new() { AccessKey = AccessKey, SecretKey = SecretKey };
        if (Key is not null)
        {
            secrets.Key = ByteString.CopyFrom(Key);
        }

        return secrets;
    }

    internal IBackupStore OpenStore(TimeProvider time)
    {
        bool isDirectory = Url[0] == '/';
        return isDirectory ? new DirectoryBackupStore(Url) : new S3BackupStore(this, time);
    }

    /// <summary>Removes a final slash and a default port, and converts a host name to lowercase.</summary>
    private static string Normalize(string url)
    {
        if (HasScheme(url) && Uri.TryCreate(url, UriKind.Absolute, out Uri? parsed))
        {
            return parsed.AbsoluteUri.TrimEnd('/');
        }

        return url.TrimEnd('/');
    }

    private static bool HasScheme(string url) => url.Contains("://", StringComparison.Ordinal);

    private static string GetVariable(string name) => Environment.GetEnvironmentVariable(name) ?? "";
}
