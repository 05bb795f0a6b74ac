using Cairn.Configuration;

namespace Cairn.Messaging.Tests;

public sealed class HostPortTests
{
    [Theory]
    [InlineData("10.0.0.1:3300")]
    [InlineData("store-1.example:0")]
    [InlineData("[::1]:6800")]
    [InlineData("[fe80::1%br-eth0.10]:6800")]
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
    [InlineData("\na:3300")]
    [InlineData("[::1%\nms_mode = crc]:3300")]
    [InlineData("[::1%a,b]:3300")]
    public void An_invalid_address_is_rejected(string text) => Assert.False(HostPort.TryParse(text, out _));

    /// <summary>The address of an OSD is stored in every map.</summary>
    [Fact]
    public void An_overlong_address_is_rejected() =>
        Assert.False(HostPort.TryParse($"[::1%{new string('a', 1000)}]:3300", out _));
}
