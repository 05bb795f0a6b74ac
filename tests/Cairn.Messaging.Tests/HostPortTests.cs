using Cairn.Configuration;

namespace Cairn.Messaging.Tests;

public sealed class HostPortTests
{
    [Theory]
    [InlineData("10.0.0.1:3300")]
    [InlineData("store-1.example:0")]
    [InlineData("[::1]:6800")]
    public void An_address_round_trips_through_parsing_and_formatting(string text) =>
        Assert.Equal(text, HostPort.Parse(text).ToString());

    /// <summary>An accepted address is later contacted by every process that learns of it.</summary>
    [Theory]
    [InlineData("10.0.0.4,:3300")]
    [InlineData("a..b:3300")]
    [InlineData("a b:3300")]
    [InlineData("::1:3300")]
    [InlineData("a:65536")]
    [InlineData(":3300")]
    [InlineData("a")]
    public void An_invalid_address_is_rejected(string text) => Assert.False(HostPort.TryParse(text, out _));
}
