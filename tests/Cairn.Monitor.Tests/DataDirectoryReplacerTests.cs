using System.Security.Cryptography.X509Certificates;
using Cairn.Common;
using Cairn.Hosting.Certificates;
using Cairn.Monitor.Hosting;
using Cairn.Security;

namespace Cairn.Monitor.Tests;

/// <summary>
/// From the second step of a CA rotation on, a monitor's only current certificate is in its data directory.
/// </summary>
public sealed class DataDirectoryReplacerTests : IDisposable
{
    private readonly DirectoryInfo _root = Directory.CreateTempSubdirectory("cairn-replaced-");

    public void Dispose() => _root.Delete(recursive: true);

    /// <param name="keepsOldData">True for a promotion or a reset, and false for a restore or a rebuild.</param>
    [Theory]
    [InlineData(true, true)]
    [InlineData(true, false)]
    [InlineData(false, true)]
    public void The_renewed_certificate_and_the_trusted_CAs_survive(bool keepsOldData, bool isRotationComplete)
    {
        TimeProvider time = TimeProvider.System;
        Guid fsid = Guid.NewGuid();
        EntityName name = EntityName.Monitor("a");
        string tls = _root.CreateSubdirectory("tls").FullName;
        string data = _root.CreateSubdirectory("mon.a").FullName;
        MonitorDirectory.Create(data, fsid, "a", isNewCluster: false);
        using ClusterCa oldCa = ClusterCa.Create(tls, fsid, time);
        oldCa.Issue(tls, name, time);
        using ClusterCa newCa = ClusterCa.CreateSuccessor(tls, fsid, number: 1, time);
        using EntityIdentity before = EntityIdentity.Load(tls, name, data);
        using X509Certificate2 renewed = newCa.Reissue(before.Certificate, time);
        TrustedCas trusted = isRotationComplete
            ? new(3, [newCa.Certificate])
            : new(2, [newCa.Certificate, oldCa.Certificate]);
        before.Update(renewed, trusted);

        string staged = DataDirectoryReplacer.GetScratchPath(data, "made");
        MonitorDirectory.Create(staged, fsid, "a", isNewCluster: false);
        DataDirectoryReplacer.Replace(data, staged, keepsOldData ? time.GetUtcNow() : null);

        using EntityIdentity after = EntityIdentity.Load(tls, name, data);
        Assert.Equal(renewed.Thumbprint, after.Certificate.Thumbprint);
        Assert.Equal(trusted.Version, after.AdoptedCaVersion);
    }
}
