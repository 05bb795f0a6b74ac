using Cairn.Cli.Shell;

namespace Cairn.Cli.Commands;

/// <summary>`cairn encryption` and `cairn secret`.</summary>
internal static class EncryptionCommands
{
    /// <summary>
    /// More than any key or secret may have, so that the library rejects a longer input instead of truncating it.
    /// </summary>
    private const int MaxKeyBytes = 16 << 10;

    private static Parameter<string> SecretName => Text("name", "Name of the secret.");

    public static Command Create() =>
        Group(
            "encryption",
            "Manage the encryption of network traffic and of OSDs, and the recovery key.",
            Define("status", "Show the encryption settings.", cli =>
                cli.ShowAsync(cli.Admin.Encryption.GetStatusAsync(cli.Token), static s =>
                    [
                        $"connection mode:  {s.Mode}",
                        $"recovery key:     {s.RecoveryKey}{(s.RecoveryKeyFingerprint is { } id ? $" (fingerprint {id})" : "")}",
                        $"new OSDs:         {(s.EncryptNewOsds ? "encrypted" : "not encrypted")}",
                        $"encrypted OSDs:   {s.EncryptedOsds.Count} of {s.EncryptedOsds.Count + s.UnencryptedOsds.Count}",
                    ]
                )
            ),
            Define(
                "set-mode",
                "Change how data is protected on the network. Daemons and clients switch without a restart.",
                Switch("mode", "secure (TLS 1.3), or crc (not encrypted; for trusted networks).", "secure", "crc"),
                (cli, isSecure) => cli.ShowAsync(cli.Admin.Encryption.SetModeAsync(isSecure, cli.Token))
            ),
            Define(
                "set-default",
                "Set whether new OSDs are encrypted. Existing OSDs do not change.",
                Switch("state", "on or off.", "on", "off"),
                (cli, isOn) => cli.ShowAsync(cli.Admin.Encryption.SetDefaultAsync(isOn, cli.Token))
            ),
            Define(
                "rotate",
                "Replace the disk keys of all encrypted OSDs while they run. 'cairn health' lists those that have not finished.",
                cli => cli.ShowAsync(cli.Admin.Encryption.RotateKeysAsync(cli.Token))
            ),
            Group(
                "recovery-key",
                "Manage the key that unlocks encrypted OSDs and backups after all monitors have been lost.",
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
                    (cli, file, replace) =>
                        cli.ShowAsync(cli.Admin.Encryption.CreateRecoveryKeyAsync(file, replace, cli.Token))
                ),
                Define(
                    "confirm",
                    "Check the copy of the recovery key that you have stored outside the cluster.",
                    LocalPath("file", "File with that copy, or - for standard input."),
                    (cli, file) => cli.ShowAsync(cli.Admin.Encryption.ConfirmRecoveryKeyAsync(file, cli.Token))
                )
            )
        );

    public static Command CreateSecret() =>
        Group(
            "secret",
            "Manage this client's secrets in the monitors. No other client can read them.",
            Define("put", "Store up to 256 bytes from standard input as a secret.", SecretName, (cli, name) =>
                cli.ShowAsync(cli.Admin.Secrets.PutAsync(name, ReadKey("-"), cli.Token))
            ),
            Define("get", "Write a secret to standard output.", SecretName, async (cli, name) =>
            {
                await using Stream output = new StandardOutput();
                await output.WriteAsync(await cli.Admin.Secrets.GetAsync(name, cli.Token), cli.Token);
            }),
            Define("ls", "List the names of the secrets.", cli =>
                cli.ShowAsync(cli.Admin.Secrets.ListAsync(cli.Token), static names => names)
            ),
            Define("rm", "Remove a secret.", SecretName, (cli, name) =>
                cli.ShowAsync(cli.Admin.Secrets.RemoveAsync(name, cli.Token))
            )
        );

    /// <summary>Reads a key from a file, or from standard input if the path is "-".</summary>
    public static byte[] ReadKey(string path)
    {
        using Stream input = path == "-" ? Console.OpenStandardInput() : File.OpenRead(path);
        byte[] key = new byte[MaxKeyBytes];
        return key[..input.ReadAtLeast(key, key.Length, throwOnEndOfStream: false)];
    }

    private static Parameter<bool> Switch(string name, string description, string on, string off) =>
        Value(name, description, text =>
            text == on || (text == off ? false : throw Invalid(name, text, $"{on} or {off}"))
        );
}
