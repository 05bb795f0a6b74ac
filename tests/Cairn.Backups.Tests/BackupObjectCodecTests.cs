namespace Cairn.Backups.Tests;

public sealed class BackupObjectCodecTests
{
    private static readonly byte[] Content = [.. "a secret"u8, .. new byte[5000]];

    [Theory]
    [InlineData(false)]
    [InlineData(true)]
    public void Any_change_to_an_object_or_its_path_is_detected(bool isEncrypted)
    {
        BackupObjectCodec codec = new(isEncrypted ? new byte[32] : null);
        byte[] stored = [.. codec.Encode("a", Content)];
        byte[]? Decode(byte[] bytes, string path = "a", int limit = int.MaxValue) =>
            codec.TryDecode(path, [.. bytes], limit);

        Assert.Equal(Content, Decode(stored));
        Assert.InRange(stored.Length, 0, 100);
        Assert.Equal(isEncrypted, stored.AsSpan().IndexOf("secret"u8) < 0);
        Assert.Equal(isEncrypted, !stored.SequenceEqual(codec.Encode("a", Content)));
        Assert.All(
            [Decode(stored, "b"), Decode([.. stored, 0]), Decode(stored, limit: Content.Length - 1)],
            Assert.Null
        );
        Assert.Null(new BackupObjectCodec(new byte[33]).TryDecode("a", [.. stored], int.MaxValue));
        for (int i = 0; i < stored.Length; i++)
        {
            Assert.Null(Decode(stored[..i]));
            Assert.Null(Decode([.. stored[..i], (byte)(stored[i] ^ 1), .. stored[(i + 1)..]]));
        }
    }

    [Fact]
    public void An_empty_message_is_stored_like_any_other() =>
        Assert.Empty(new BackupObjectCodec(null).TryDecode("a", [.. new BackupObjectCodec(null).Encode("a", [])], 0)!);
}
