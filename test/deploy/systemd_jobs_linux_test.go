package deploy

const hsmPage = "operating/hsm.md"

// testJobs deploys a cluster whose keys are in SoftHSM, and checks what its jobs do four months later.
func (h host) testJobs() {
	h.installPackage()
	h.onCA("echo 271828 >hsm.pin\n" + h.readBlocks(hsmPage, "pkcs11-sign.sh", "softhsm2-util"))
	h.deployWithExternalKeys()
	h.onCA(inRenewDir + h.readBlocks(hsmPage, "sealmq renew", "job install"))

	h.startBucket()
	h.onCA(createBackupKeys + inRenewDir + h.readBlocks("operating/nodes.md", "--allow-address") +
		"sealmq --timeout 5m grant ls\n" + h.readBlocks(deployPage, "backup init", "job install") +
		"sealmq job install report")
	h.onNode("for job in verify prune renew report; do systemctl is-active sealmq-$job.timer; done")

	h.onCA("sealmq backup schedule --every off") // The newest backup must stay the same while it is verified.
	h.skipMonths()
	h.checkRenewal()
	h.checkBackupJobs()

	h.runJob("report")
	h.expect(h.onCA("sealmq report verify /var/lib/sealmq-report"), `is unchanged since \S+/report recorded it`)
	h.expect(h.onNode("ls /var/lib/sealmq-report/*.json | wc -l"), `^2\n$`)
}

// testShare backs up to a directory, which the node and the jobs use as different members of one group.
func (h host) testShare() {
	h.installPackage()
	h.onNode(h.readBlocks("reference/backups.md", "groupadd") + `cd /etc/systemd/system
		allow() { mkdir -p $1.service.d; printf '%s\n' '[Service]' "${@:2}" >$1.service.d/override.conf; }
		allow sealmq ReadWritePaths=-/mnt/backups
		allow sealmq-verify SupplementaryGroups=sealmq-backups
		allow sealmq-prune SupplementaryGroups=sealmq-backups ReadWritePaths=/mnt/backups`)
	h.onCA(createBackupKeys + h.readBlocks(deployPage, "sealmq init", "node install") + "cd\n" +
		h.readBlocks("operating/backups.md", "--to /mnt/backups") + "sealmq backup schedule --every off")
	h.expect(h.onNode(`find /mnt/backups/sealmq -printf '%y %m %g\n' | sort -u`),
		`^d 2770 sealmq-backups\nf 660 sealmq-backups\n$`)
	h.expect(h.onNode("find /etc/sealmq /var/lib/sealmq -type d -perm /077"), `^$`)
	h.onCA("sealmq job install verify; sealmq job install prune")
	h.skipMonths()
	h.checkBackupJobs()
}

// checkBackupJobs creates two backups. One job must verify the newest, and the other delete all earlier ones.
func (h host) checkBackupJobs() {
	h.Helper()
	const list = "export $(cat verify.env); sealmq backup ls"
	h.expect(h.onCA("sealmq backup create; sealmq backup create; "+list), `(?m)^1 `)

	h.runJob("verify")
	h.onCA(`sealmq backup status | grep -E '^newest (backup|verified)' | tee status
		[ "$(awk '{ print $3 }' status | uniq -d)" ]`)

	h.runJob("prune")
	h.expect(h.onCA(list), `^BACKUP.*\n(\d+ .* own\n){2}$`)
}

// deployWithExternalKeys starts a cluster whose keys are with the program in signer.env.
func (h host) deployWithExternalKeys() {
	h.Helper()
	h.onCA(inRenewDir + h.readBlocks(hsmPage, "create prod-1", "sealmq init") +
		h.readBlocks(deployPage, "node install") + "! grep -r 'PRIVATE KEY' cluster/ca")
}

func (h host) runJob(name string) {
	h.Helper()
	h.onNode("systemctl start sealmq-" + name + "; journalctl --unit=sealmq-" + name + " --invocation=0 --output=cat")
}

// skipMonths moves the clock until all certificates are due. It stops the timers, which would start their jobs at once.
func (h host) skipMonths() {
	h.Helper()
	h.onNode("systemctl stop 'sealmq-*.timer' sealmq; date --set '130 days'; systemctl start sealmq")
	h.onCA("sealmq --timeout 5m clock confirm")
}

// checkRenewal runs the renewal job, and waits until the node has saved its new certificates.
func (h host) checkRenewal() {
	h.Helper()
	const lastAnotherYear = `(for kind in client peer; do
		openssl x509 -in /etc/sealmq/tls/$kind.crt -noout -enddate -checkend $((360 * 86400)) || exit; done)`
	h.onNode("! " + lastAnotherYear)
	h.runJob("renew")
	h.await(lastAnotherYear)
}
