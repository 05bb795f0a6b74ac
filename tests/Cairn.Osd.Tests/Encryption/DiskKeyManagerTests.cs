using Cairn.Linux;
using Cairn.Maps.Commands;
using Cairn.Maps.Wire;
using Cairn.Messaging.Wire;
using Cairn.Osd.Encryption;
using Cairn.Security;
using Cairn.Store;
using Cairn.Store.Tools;
using Google.Protobuf;

namespace Cairn.Osd.Tests.Encryption;

/// <summary>Runs the real cryptsetup on files, which needs no device mapper.</summary>
public sealed class DiskKeyManagerTests : IAsyncLifetime
{
    private static readonly RecoveryKey Recovery = RecoveryKey.Generate();
    private static readonly StoreIdentity Owner = new(Guid.NewGuid(), Guid.NewGuid(), 9999);

    private readonly string _directory = Directory.CreateTempSubdirectory("cairn-luks-").FullName;
    private readonly KeyStore _store = new();

    private static CancellationToken Token => TestContext.Current.CancellationToken;

    private LuksDevice[] Devices => [new(Path.Combine(_directory, "data")), new(Path.Combine(_directory, "db"))];

    /// <summary>A new object for each use, like a process that has just started.</summary>
    private DiskKeyManager Manager => new(Owner, Devices, _store);

    public async ValueTask InitializeAsync()
    {
        foreach (LuksDevice device in Devices)
        {
            await using FileStream file = File.Create(device.Path);
            file.SetLength(64 << 20);
        }

        await Manager.FormatAsync(Policy(1), Token);
    }

    public ValueTask DisposeAsync()
    {
        Directory.Delete(_directory, recursive: true);
        return ValueTask.CompletedTask;
    }

    [Fact]
    [Soak]
    public async Task After_every_step_of_a_rotation_both_the_monitors_and_the_recovery_key_unlock_the_devices()
    {
        Secret old = _store.Secrets.Single();

        // The second rotation begins in the middle of the first.
        for (int step = 0; await Manager.AdvanceRotationAsync(Policy(step < 3 ? 2u : 3u), Token); step++)
        {
            Secret[] recovered = await Manager.UnsealKeysAsync(Recovery, Token);
            await Task.WhenAll(Devices.Select(device => Manager.FindKeyAsync(device, [.. _store.Secrets], Token)));
            await Task.WhenAll(Devices.Select(device => Manager.FindKeyAsync(device, recovered, Token)));
        }

        Assert.EndsWith("/3", Assert.Single(_store.Secrets).Name, StringComparison.Ordinal);
        Assert.Equal(_store.Secrets, await Manager.UnsealKeysAsync(Recovery, Token));
        foreach (LuksDevice device in Devices)
        {
            Assert.Single((await device.ReadHeaderAsync(Token)).Slots);
            Assert.False(await device.TestAsync(old.Value.Memory, null, Token));
        }
    }

    [Fact]
    public async Task Rotations_that_overtake_each_other_do_not_fill_the_header()
    {
        for (uint step = 0; step < 8; step++)
        {
            await Manager.AdvanceRotationAsync(Policy(2 + (step / 2)), Token);
        }

        Assert.InRange((await Devices[0].ReadHeaderAsync(Token)).Tokens.Length, 1, 2);
        Assert.InRange(_store.Secrets.Count, 1, 2);
    }

    [Fact]
    public async Task An_outdated_map_does_not_undo_a_rotation() =>
        Assert.False(await Manager.AdvanceRotationAsync(Policy(0), Token));

    [Fact]
    public async Task A_key_that_the_monitors_have_lost_is_stored_again_before_any_new_one()
    {
        Secret lost = _store.Secrets.Single();
        _store.Secrets.Clear();

        ErrorAssert.Is(
            ErrorCode.WrongKey,
            await Assert.ThrowsAsync<OsdStartException>(() => Manager.AdvanceRotationAsync(Policy(2), Token))
        );
        Assert.Empty(_store.Secrets);

        _store.CanUnseal = true;
        await Manager.AdvanceRotationAsync(Policy(2), Token);
        Assert.Equal(lost, _store.Secrets[0]);
    }

    [Fact]
    public void A_locked_device_is_identified_and_wiping_it_erases_all_keyslots()
    {
        Assert.Equal(
            new DiskContent(DiskContentKind.WalAndIndex, Owner) { IsEncrypted = true },
            DiskTool.Inspect(Devices[1].Path)
        );
        using (LockedDisk disk = DiskTool.OpenExclusive(Devices[0].Path))
        {
            Assert.Equal(new DiskContent(DiskContentKind.Store, Owner) { IsEncrypted = true }, disk.Content);
            disk.Wipe();
        }

        Assert.False(File.ReadAllBytes(Devices[0].Path).AsSpan().ContainsAnyExcept((byte)0));
    }

    private static EncryptionPolicy Policy(uint epoch) => new() { RecoveryKey = Recovery.PublicKey, KeyEpoch = epoch };

    private sealed class KeyStore : IDiskKeyStore
    {
        public List<Secret> Secrets { get; } = [];

        public bool CanUnseal { get; set; }

        public Task<GetSecretsReply> GetAsync(IEnumerable<ByteString> sealedKeys, CancellationToken token) =>
            Task.FromResult(
                new GetSecretsReply
                {
                    Secrets = { Secrets },
                    Unsealed = { sealedKeys.Where(_ => CanUnseal).Select(Recovery.TryUnseal) },
                }
            );

        public Task ApplyAsync(Command command, CancellationToken token)
        {
            Secrets.RemoveAll(secret => secret.Name == (command.SecretPut ?? command.SecretRemove).Name);
            Secrets.AddRange(command.SecretPut is { } added ? [added] : []);
            return Task.CompletedTask;
        }
    }
}
