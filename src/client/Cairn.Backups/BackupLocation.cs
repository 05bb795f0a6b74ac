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
    public string Url { get; } = url.Contains("://", StringComparison.Ordinal) ? url : Path.GetFullPath(url);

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
        string Get(string name) =>
            url.Contains("://", StringComparison.Ordinal) ? Environment.GetEnvironmentVariable(name) ?? "" : "";
        return Get("AWS_SESSION_TOKEN") != ""
            ? throw new BackupException(
                ErrorCode.NotSupported,
                "temporary credentials (AWS_SESSION_TOKEN) are not supported"
            )
            : new(url)
            {
                AccessKey = Get("AWS_ACCESS_KEY_ID"),
                SecretKey = Get("AWS_SECRET_ACCESS_KEY"),
                Region = Get("AWS_REGION") is [_, ..] region ? region : Get("AWS_DEFAULT_REGION"),
                TrustedCas = Get("AWS_CA_BUNDLE") is [_, ..] path ? File.ReadAllText(path) : "",
                Key = key?.AsSpan().TrimEnd("\r\n"u8).ToArray(),
            };
    }

    internal static BackupLocation From(TargetRecord target) =>
        new(target.Url)
        {
            AccessKey = target.AccessKey,
            SecretKey = target.SecretKey,
            Region = target.Region,
            TrustedCas = target.TrustedCas,
            Key = target.HasKey ? target.Key.ToByteArray() : null,
        };

    internal TargetRecord ToRecord()
    {
        TargetRecord record = new()
        {
            Url = Url,
            AccessKey = AccessKey,
            SecretKey = SecretKey,
            Region = Region,
            TrustedCas = TrustedCas,
        };
        return Key is null ? record : new(record) { Key = ByteString.CopyFrom(Key) };
    }

    internal IBackupStore OpenStore(TimeProvider time) =>
        Url[0] == '/' ? new DirectoryBackupStore(Url) : new S3BackupStore(this, time);
}
