using System.Globalization;
using System.Text;
using System.Text.Json.Nodes;

namespace Cairn.Linux;

/// <summary>A block device or file in the LUKS format, managed with cryptsetup(8).</summary>
/// <remarks>
/// Every method throws <see cref="IOException"/> if cryptsetup fails. Only mappings need root privileges.
/// </remarks>
public sealed record LuksDevice(string Path)
{
    /// <summary>The size of the header and keyslots of the devices formatted here. The data follows.</summary>
    public const int HeaderBytes = 16 << 20;

    /// <summary>
    /// The options for a random key, which unlike a passphrase gains nothing from a slow key derivation.
    /// </summary>
    public static string[] RandomKeyOptions => ["--pbkdf=pbkdf2", "--pbkdf-force-iterations=1000"];

    /// <summary>The bytes with which every LUKS device begins.</summary>
    public static ReadOnlySpan<byte> Magic => [(byte)'L', (byte)'U', (byte)'K', (byte)'S', 0xba, 0xbe];

    /// <summary>
    /// Removes a mapping. Unlike 'cryptsetup close', this does not read the device, which may be stalled.
    /// </summary>
    /// <param name="isDeferred">
    /// Whether to remove it when its last user has closed it, instead of failing if it is in use.
    /// </param>
    public static Task CloseAsync(string name, bool isDeferred, CancellationToken token) =>
        Tool.RunAsync(["dmsetup", "remove", isDeferred ? "--deferred" : "--retry", name], token);

    /// <summary>Grows a mapping to the size of its device.</summary>
    public static Task ResizeAsync(string name, CancellationToken token) =>
        Tool.RunAsync(["cryptsetup", "resize", name], token);

    /// <summary>Writes a LUKS2 header with one keyslot, regardless of what the device contains.</summary>
    public Task FormatAsync(ReadOnlyMemory<byte> key, string[] options, CancellationToken token) =>
        RunAsync(
            [
                "luksFormat",
                "--type=luks2",
                "--cipher=aes-xts-plain64",
                "--key-size=512",
                $"--offset={HeaderBytes / 512}",
                "--key-file=-",
                .. options,
                Path,
            ],
            key,
            token
        );

    /// <summary>Whether the device has a valid LUKS header.</summary>
    public async Task<bool> HasHeaderAsync(CancellationToken token) =>
        await Tool.TryRunAsync(CreateCommand(["isLuks", Path]), notFound: 1, token).ConfigureAwait(false) is not null;

    /// <summary>Maps the decrypted data as /dev/mapper/NAME.</summary>
    /// <returns>False if the key is wrong.</returns>
    public async Task<bool> TryOpenAsync(
        string name,
        ReadOnlyMemory<byte> key,
        string[] options,
        CancellationToken token
    )
    {
        // The header is not authenticated, so an attacker who can write to it could turn encryption off
        // (CVE-2025-59054).
        if (
            (await RunAsync(["luksDump", Path], default, token).ConfigureAwait(false)).Contains(
                "cipher_null",
                StringComparison.Ordinal
            )
        )
        {
            throw new IOException($"refusing to unlock {Path}: its LUKS header specifies the null cipher");
        }

        return await TryKeyAsync(["open", .. options, Path, name], key, token).ConfigureAwait(false);
    }

    /// <summary>Whether the key opens this keyslot, or any if that is null.</summary>
    public Task<bool> TestAsync(ReadOnlyMemory<byte> key, int? slot, CancellationToken token) =>
        TryKeyAsync(
            ["open", "--test-passphrase", .. slot is null ? [] : (string[])[$"--key-slot={slot}"], Path],
            key,
            token
        );

    /// <summary>Adds a keyslot for a random key. Neither key may contain a line feed.</summary>
    public Task AddKeyAsync(ReadOnlyMemory<byte> existing, ReadOnlyMemory<byte> key, CancellationToken token) =>
        RunAsync(
            ["luksAddKey", .. RandomKeyOptions, Path],
            (byte[])[.. existing.Span, (byte)'\n', .. key.Span, (byte)'\n'],
            token
        );

    /// <param name="remaining">The key of another keyslot.</param>
    public Task KillSlotAsync(int slot, ReadOnlyMemory<byte> remaining, CancellationToken token) =>
        RunAsync(["luksKillSlot", "--key-file=-", Path, $"{slot}"], remaining, token);

    public Task AddTokenAsync(JsonObject json, CancellationToken token) =>
        RunAsync(["token", "import", Path], Encoding.UTF8.GetBytes(json.ToJsonString()), token);

    public Task RemoveTokenAsync(int id, CancellationToken token) =>
        RunAsync(["token", "remove", $"--token-id={id}", Path], default, token);

    /// <summary>Lists the keyslots and the tokens of a LUKS2 header.</summary>
    public async Task<(int[] Slots, (int Id, JsonNode Json)[] Tokens)> ReadHeaderAsync(CancellationToken token)
    {
        JsonNode header = JsonNode.Parse(
            await RunAsync(["luksDump", "--dump-json-metadata", Path], default, token).ConfigureAwait(false)
        )!;
        static int ParseId(string id) => int.Parse(id, CultureInfo.InvariantCulture);
        return (
            [.. header["keyslots"]!.AsObject().Select(static slot => ParseId(slot.Key))],
            [.. header["tokens"]!.AsObject().Select(static entry => (ParseId(entry.Key), entry.Value!))]
        );
    }

    // The locks of block devices are in a directory that only root can access.
    private static string[] CreateCommand(string[] arguments) =>
        [
            "cryptsetup",
            "--batch-mode",
            .. Environment.IsPrivilegedProcess ? [] : (string[])["--disable-locks"],
            .. arguments,
        ];

    private static async Task<string> RunAsync(
        string[] arguments,
        ReadOnlyMemory<byte> input,
        CancellationToken token
    ) =>
        (await Tool.TryRunAsync(CreateCommand(arguments), input, static (_, _) => false, token).ConfigureAwait(false))!;

    private static async Task<bool> TryKeyAsync(string[] arguments, ReadOnlyMemory<byte> key, CancellationToken token)
    {
        const int WrongKey = 2;
        string[] command = CreateCommand(["--key-file=-", .. arguments]);
        return await Tool.TryRunAsync(command, key, static (code, _) => code == WrongKey, token).ConfigureAwait(false)
            is not null;
    }
}
