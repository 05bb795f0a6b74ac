using Cairn.Configuration;

namespace Cairn.Messaging.Tests;

public sealed class HostPortTests
{
    [Theory]
    [InlineData("10.0.0.1:3300")]
    [InlineData("store-1.example:0")]
    [InlineData("[::1]:6800")]
    public void An_address_is_read_and_written_alike(string text) => Assert.Equal(text, HostPort.Parse(text).ToString());

    /// <summary>An address that is accepted is asked later, by everybody who learns of it.</summary>
    [Theory]
    [InlineData("10.0.0.4,:3300")]
    [InlineData("a..b:3300")]
    [InlineData("a b:3300")]
    [InlineData("::1:3300")]
    [InlineData("a:65536")]
    [InlineData(":3300")]
    [InlineData("a")]
    public void What_is_no_address_is_refused(string text) => Assert.False(HostPort.TryParse(text, out _));
}
