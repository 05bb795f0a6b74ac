using Cairn.Admin.Encryption;
using Cairn.Cli.Shell;
using Cairn.Common;

namespace Cairn.Cli.Commands;

/// <summary>`cairn encryption` and `cairn secret`.</summary>
internal static class EncryptionCommands
{
    /// <summary>
    /// The most bytes that are read from a key file. This is more than any key or secret may have, so the library
    /// rejects an input that is too long instead of accepting a truncated one.
    /// </summary>
    private const int MaxKeyBytes = 16 << 10;

    private static Parameter<string> SecretName => Text("name", "Name of the secret.");

    public static Command Create() =>
        Group(
            "encryption",
            "Manage the encryption of network traffic and of OSDs, and the recovery key.",
            DefineStatus(),
            DefineSetMode(),
            DefineSetDefault(),
            DefineRotate(),
            DefineRecoveryKeyGroup()
        );

    public static Command CreateSecret() =>
        Group(
            "secret",
            "Manage this client's private secrets in the monitors, and check those of S3 and backups.",
            DefineSecretPut(),
            DefineSecretGet(),
            DefineSecretList(),
            DefineSecretRemove(),
            DefineSecretCheck()
        );

    /// <summary>Reads a key from a file, or from standard input if the path is "-".</summary>
    public static byte[] ReadKey(string path)
    {
        using Stream input = path == "-" ? Console.OpenStandardInput() : File.OpenRead(path);
        byte[] key = new byte[MaxKeyBytes];
        int length = input.ReadAtLeast(key, key.Length, throwOnEndOfStream: false);
        return key[..length];
    }

    private static Command DefineStatus() =>
        Define("status", "Show the encryption settings.", cli =>
            cli.ShowAsync(cli.Admin.Encryption.GetStatusAsync(cli.Token), FormatStatus)
        );

    private static IEnumerable<string> FormatStatus(EncryptionStatus status)
    {
        string fingerprint = status.RecoveryKeyFingerprint is null
            ? ""
            : $" (fingerprint {status.RecoveryKeyFingerprint})";
        string newOsds = status.EncryptNewOsds ? "encrypted" : "not encrypted";
        int osdCount = status.EncryptedOsds.Count + status.UnencryptedOsds.Count;
        return
        [
            $"connection mode:  {status.Mode}",
            $"recovery key:     {status.RecoveryKey}{fingerprint}",
            $"new OSDs:         {newOsds}",
            $"encrypted OSDs:   {status.EncryptedOsds.Count} of {osdCount}",
        ];
    }

    private static Command DefineSetMode() =>
        Define(
            "set-mode",
            "Change how data is protected on the network. Daemons and clients switch without a restart.",
            Switch("mode", "secure (TLS 1.3), or crc (not encrypted; for trusted networks).", "secure", "crc"),
            (cli, isSecure) => cli.ShowAsync(cli.Admin.Encryption.SetModeAsync(isSecure, cli.Token))
        );

    private static Command DefineSetDefault() =>
        Define(
            "set-default",
            "Set whether new OSDs are encrypted. Existing OSDs do not change.",
            Switch("state", "on or off.", "on", "off"),
            (cli, isOn) => cli.ShowAsync(cli.Admin.Encryption.SetDefaultAsync(isOn, cli.Token))
        );

    private static Command DefineRotate() =>
        Define(
            "rotate",
            "Replace the disk keys of all encrypted OSDs while they run. "
                + "'cairn health' lists those that have not finished.",
            cli => cli.ShowAsync(cli.Admin.Encryption.RotateKeysAsync(cli.Token))
        );

    private static Command DefineRecoveryKeyGroup() =>
        Group(
            "recovery-key",
            "Manage the key that unlocks encrypted OSDs and backups after all monitors have been lost.",
            DefineRecoveryKeyCreate(),
            DefineRecoveryKeyConfirm()
        );

    private static Command DefineRecoveryKeyCreate() =>
        Define(
            "create",
            "Create the recovery key. The cluster keeps only its public half.",
            LocalPath(
                "file",
                "File to write the key to. If it exists, or is - for standard input, the key in it is used."
            ),
            Flag(
                "--replace",
                "Replace the current recovery key, and all disk keys. Existing backups still need the old key."
            ),
            (cli, file, replace) => cli.ShowAsync(cli.Admin.Encryption.CreateRecoveryKeyAsync(file, replace, cli.Token))
        );

    private static Command DefineRecoveryKeyConfirm() =>
        Define(
            "confirm",
            "Check the copy of the recovery key that you have stored outside the cluster.",
            LocalPath("file", "File with that copy, or - for standard input."),
            (cli, file) => cli.ShowAsync(cli.Admin.Encryption.ConfirmRecoveryKeyAsync(file, cli.Token))
        );

    private static Command DefineSecretPut() =>
        Define("put", "Store up to 256 bytes from standard input as a secret.", SecretName, (cli, name) =>
            cli.ShowAsync(cli.Admin.Secrets.PutAsync(name, ReadKey("-"), cli.Token))
        );

    private static Command DefineSecretGet() =>
        Define("get", "Write a secret to standard output.", SecretName, WriteSecretAsync);

    private static async Task WriteSecretAsync(Invocation cli, string name)
    {
        await using Stream output = new StandardOutput();
        ReadOnlyMemory<byte> secret = await cli.Admin.Secrets.GetAsync(name, cli.Token);
        await output.WriteAsync(secret, cli.Token);
    }

    private static Command DefineSecretList() =>
        Define("ls", "List the names of the secrets.", cli =>
            cli.ShowAsync(cli.Admin.Secrets.ListAsync(cli.Token), static names => names)
        );

    private static Command DefineSecretRemove() =>
        Define("rm", "Remove a secret.", SecretName, (cli, name) =>
            cli.ShowAsync(cli.Admin.Secrets.RemoveAsync(name, cli.Token))
        );

    private static Command DefineSecretCheck() =>
        Define(
            "check",
            "List the records of S3 and backups that are unreadable or suspended, and adopt those of release 0.1.",
            CheckSecretsAsync
        );

    private static async Task CheckSecretsAsync(Invocation cli)
    {
        IReadOnlyList<LostSecret> lost = await cli.Admin.Encryption.CheckSecretsAsync(cli.Token);
        cli.HasFailed = lost.Count > 0;

        IEnumerable<string> problems = lost.Select(static secret =>
            $"{secret.Kind} {PrintableText.Sanitize(secret.Name)}: {secret.Remedy}"
        );
        string summary = cli.HasFailed
            ? $"{lost.Count} record(s) are unreadable or suspended; follow the advice, and repeat this command"
            : "all secrets of S3 and backups are sealed and readable, and no record is suspended";
        await cli.Show(lost, _ => [.. problems, summary]);
    }
}
