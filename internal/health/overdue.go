package health

// judgeOverdue reports a server without a volume that refuses writes. next is the step for failing uploads.
func (r *Report) judgeOverdue(n *Node, next string) {
	if !n.Continuous.Overdue {
		return
	}
	next = "Do not replace the server: its newest writes would be lost. Writes resume once the backup has caught up. " + next
	if n.Continuous.Conflict {
		next = "This does not clear by itself, and a restart would lose the data that the backup lacks. First run keelson snapshot save. " +
			"Then start a new server with its own backup location, copy the snapshot into it with keelson export, and restart kube-apiserver."
	}
	r.add(CodeBackupOverdue, n, n.Label()+" refuses writes, because its continuous backup is overdue. Reads and watches continue.", next)
}
