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

    private const int SectorBytes = 512;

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
    public Task FormatAsync(ReadOnlyMemory<byte> key, string[] options, CancellationToken token)
    {
        string[] arguments =
        [
            "luksFormat",
            "--type=luks2",
            "--cipher=aes-xts-plain64",
            "--key-size=512",
            $"--offset={HeaderBytes / SectorBytes}",
            "--key-file=-",
            .. options,
            Path,
        ];
        return RunAsync(arguments, key, token);
    }

    /// <summary>Whether the device has a valid LUKS header.</summary>
    public async Task<bool> HasHeaderAsync(CancellationToken token)
    {
        string[] command = CreateCommand(["isLuks", Path]);
        string? output = await Tool.TryRunAsync(command, notFound: 1, token).ConfigureAwait(false);
        return output is not null;
    }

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
        string header = await RunAsync(["luksDump", Path], input: default, token).ConfigureAwait(false);
        if (header.Contains("cipher_null", StringComparison.Ordinal))
        {
            throw new IOException($"refusing to unlock {Path}: its LUKS header specifies the null cipher");
        }

        return await TryKeyAsync(["open", .. options, Path, name], key, token).ConfigureAwait(false);
    }

    /// <summary>Whether the key opens this keyslot, or any if that is null.</summary>
    public Task<bool> TestAsync(ReadOnlyMemory<byte> key, int? slot, CancellationToken token)
    {
        string[] slotOptions = slot is null ? [] : [$"--key-slot={slot}"];
        return TryKeyAsync(["open", "--test-passphrase", .. slotOptions, Path], key, token);
    }

    /// <summary>Adds a keyslot for a random key. Neither key may contain a line feed.</summary>
    public Task AddKeyAsync(ReadOnlyMemory<byte> existing, ReadOnlyMemory<byte> key, CancellationToken token)
    {
        byte[] input = [.. existing.Span, (byte)'\n', .. key.Span, (byte)'\n'];
        return RunAsync(["luksAddKey", .. RandomKeyOptions, Path], input, token);
    }

    /// <summary>Erases a keyslot.</summary>
    /// <param name="remaining">The key of another keyslot.</param>
    public Task KillSlotAsync(int slot, ReadOnlyMemory<byte> remaining, CancellationToken token) =>
        RunAsync(["luksKillSlot", "--key-file=-", Path, $"{slot}"], remaining, token);

    public Task AddTokenAsync(JsonObject json, CancellationToken token) =>
        RunAsync(["token", "import", Path], Encoding.UTF8.GetBytes(json.ToJsonString()), token);

    public Task RemoveTokenAsync(int id, CancellationToken token) =>
        RunAsync(["token", "remove", $"--token-id={id}", Path], input: default, token);

    /// <summary>Lists the keyslots and the tokens of a LUKS2 header.</summary>
    public async Task<(int[] Slots, (int Id, JsonNode Json)[] Tokens)> ReadHeaderAsync(CancellationToken token)
    {
        string[] arguments = ["luksDump", "--dump-json-metadata", Path];
        string json = await RunAsync(arguments, input: default, token).ConfigureAwait(false);
        JsonNode header = JsonNode.Parse(json)!;

        JsonObject slotsById = header["keyslots"]!.AsObject();
        int[] slots = [.. slotsById.Select(static slot => ParseId(slot.Key))];

        JsonObject tokensById = header["tokens"]!.AsObject();
        (int Id, JsonNode Json)[] tokens = [.. tokensById.Select(static entry => (ParseId(entry.Key), entry.Value!))];
        return (slots, tokens);
    }

    private static int ParseId(string id) => int.Parse(id, CultureInfo.InvariantCulture);

    private static string[] CreateCommand(string[] arguments)
    {
        // cryptsetup keeps the locks of block devices in a directory that only root can access.
        string[] lockOptions = Environment.IsPrivilegedProcess ? [] : ["--disable-locks"];
        return ["cryptsetup", "--batch-mode", .. lockOptions, .. arguments];
    }

    /// <summary>Runs cryptsetup, and treats every failure as an error.</summary>
    /// <returns>The standard output.</returns>
    private static async Task<string> RunAsync(string[] arguments, ReadOnlyMemory<byte> input, CancellationToken token)
    {
        string[] command = CreateCommand(arguments);
        string? output = await Tool.TryRunAsync(command, input, static (_, _) => false, token).ConfigureAwait(false);
        return output!;
    }

    /// <summary>Runs cryptsetup with the key on its standard input.</summary>
    /// <returns>False if the key is wrong.</returns>
    private static async Task<bool> TryKeyAsync(string[] arguments, ReadOnlyMemory<byte> key, CancellationToken token)
    {
        const int WrongKeyExitCode = 2;
        static bool IsWrongKey(int exitCode, string errors) => exitCode == WrongKeyExitCode;

        string[] command = CreateCommand(["--key-file=-", .. arguments]);
        string? output = await Tool.TryRunAsync(command, key, IsWrongKey, token).ConfigureAwait(false);
        return output is not null;
    }
}
