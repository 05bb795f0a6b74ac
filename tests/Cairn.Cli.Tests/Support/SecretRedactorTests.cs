using Cairn.Admin.Support;

namespace Cairn.Cli.Tests.Support;

public sealed class SecretRedactorTests
{
    [Theory]
    [InlineData("a\n-----BEGIN EC PRIVATE KEY-----\nhush\n-----END EC PRIVATE KEY-----\nb", "a\n(removed)\nb")]
    [InlineData("a -----BEGIN PRIVATE KEY-----\nhush", "a (removed)")]
    [InlineData("db_password = hush hush\nb", "db_password = (removed)\nb")]
    [InlineData("# cairn1.CjAKIHx1c2gtaHVzaF9odXNoLWh1c2hfaHVzaA on cairn1.lan", "# (removed) on cairn1.lan")]
    [InlineData("key = hush", "key = (removed)")]
    [InlineData("pool set data s3_secret hush", "pool set data s3_secret (removed)")]
    [InlineData("to https://me:hush@example.org/v1", "to https://(removed)@example.org/v1")]
    [InlineData("copy osd.3.key; journalctl -u cairn-osd@3", "copy osd.3.key; journalctl -u cairn-osd@3")]
    [InlineData("at Run(CancellationToken stop)", "at Run(CancellationToken stop)")]
    public void Secrets_are_redacted_and_other_text_is_kept(string text, string expected) =>
        Assert.Equal(expected, SecretRedactor.Redact(text));
}
